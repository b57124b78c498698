-- Settings of clusters that their nodes don't get.
ALTER TABLE clusters ADD COLUMN tags TEXT NOT NULL DEFAULT '{}';
ALTER TABLE clusters ADD COLUMN is_protected BOOLEAN NOT NULL DEFAULT FALSE;
-- Beginning of the restore window when it was last changed.
ALTER TABLE clusters ADD COLUMN window_from BIGINT;
-- Last time that the memory limit was lowered, and from where.
ALTER TABLE clusters ADD COLUMN lowered TEXT;

ALTER TABLE removals ADD COLUMN final_snapshot TEXT;

ALTER TABLE snapshotters ADD COLUMN memory_bytes BIGINT;

ALTER TABLE node_reports ADD COLUMN applied_generation BIGINT NOT NULL DEFAULT 0;
