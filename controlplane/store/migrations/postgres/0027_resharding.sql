-- Resharding in progress, as JSON. NULL: there is none.
ALTER TABLE clusters ADD COLUMN resharding TEXT COLLATE "C";

-- Place of a shard in the history of reshardings, as JSON.
ALTER TABLE shards ADD COLUMN lineage TEXT COLLATE "C" NOT NULL DEFAULT '{}';

-- A shard can be restored from several streams: a list, as JSON.
ALTER TABLE shards ADD COLUMN origin_moments TEXT COLLATE "C";
UPDATE shards
SET origin_moments = '{"format":1,"items":[{"stream":' || origin_stream || ',"at":' || origin_at
    || ',"upto":' || coalesce(origin_upto, 0) || ',"slots":[]}]}'
WHERE origin_stream IS NOT NULL;
ALTER TABLE shards DROP COLUMN origin_stream, DROP COLUMN origin_at, DROP COLUMN origin_upto;
ALTER TABLE shards ADD CHECK ((beginning = 'restoring') = ((origin_file IS NULL) <> (origin_moments IS NULL)));
