-- Loads of the node's tenants, as JSON. NULL in older reports.
ALTER TABLE node_reports ADD COLUMN loads TEXT COLLATE "C";

-- Plugins count against a quota, so they are part of the world.
INSERT INTO counters (name, value) VALUES ('plugins', 1);

CREATE TRIGGER count_change AFTER INSERT OR UPDATE OR DELETE ON plugins FOR EACH ROW EXECUTE FUNCTION count_change();
