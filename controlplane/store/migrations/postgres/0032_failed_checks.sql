-- Checks of the node that fail, as JSON. NULL in older reports.
ALTER TABLE node_reports ADD COLUMN failed_checks TEXT COLLATE "C";
