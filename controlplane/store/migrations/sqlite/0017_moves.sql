-- Node whose replica of the shard this one replaces, and the generation that added it. NULL unless a move is in progress.
ALTER TABLE replicas ADD COLUMN replaces_node BIGINT;
ALTER TABLE replicas ADD COLUMN replaces_generation BIGINT;

-- Memory limit that the nodes keep until replicas have moved.
ALTER TABLE clusters ADD COLUMN held_memory_bytes BIGINT;

ALTER TABLE node_reports ADD COLUMN forwarded_clients BIGINT NOT NULL DEFAULT 0;

-- SQLite cannot change the CHECK of a column.
ALTER TABLE nodes RENAME COLUMN policy TO old_policy;
ALTER TABLE nodes ADD COLUMN policy TEXT NOT NULL DEFAULT 'active' CHECK (policy IN ('active', 'cordoned', 'drained'));
UPDATE nodes SET policy = old_policy;
ALTER TABLE nodes DROP COLUMN old_policy;
