-- Limits of what each child inherits from a parent in a resharding, as a JSON list. NULL: there are none.
ALTER TABLE shards ADD COLUMN portion_bytes_max TEXT COLLATE "C";
