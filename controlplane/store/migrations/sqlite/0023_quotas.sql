-- Loads of the node's tenants, as JSON. NULL in older reports.
ALTER TABLE node_reports ADD COLUMN loads TEXT;

-- Plugins count against a quota, so they are part of the world.
INSERT INTO counters (name, value) VALUES ('plugins', 1);
