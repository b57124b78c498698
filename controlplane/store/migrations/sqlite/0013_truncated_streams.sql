-- Whether the stream had moments before those that can be restored.
ALTER TABLE saved_streams ADD COLUMN is_truncated BOOLEAN NOT NULL DEFAULT FALSE;
