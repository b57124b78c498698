-- Resharding in progress, as JSON. NULL: there is none.
ALTER TABLE clusters ADD COLUMN resharding TEXT;

-- SQLite can't drop columns that a CHECK names, so the table is made anew. That deletes the rows that depend on it by cascade.
PRAGMA defer_foreign_keys = ON;
CREATE TEMPORARY TABLE old_shards AS SELECT * FROM shards;
CREATE TEMPORARY TABLE old_saved_streams AS SELECT * FROM saved_streams;
CREATE TEMPORARY TABLE old_snapshots AS SELECT * FROM snapshots;
DROP TABLE shards;

CREATE TABLE shards (
    id                TEXT   NOT NULL PRIMARY KEY,
    cluster           TEXT   NOT NULL REFERENCES clusters (id),
    name              TEXT   NOT NULL,
    slots             TEXT   NOT NULL,
    stream            BIGINT NOT NULL UNIQUE,
    preferred         BIGINT NOT NULL REFERENCES nodes (id),
    give_up           BIGINT,
    epoch             BIGINT,
    owner_node        BIGINT,
    owner_incarnation BIGINT,
    -- Initial data. For a shard that is being restored: a file, or a list of streams at a time, as JSON.
    beginning         TEXT   NOT NULL CHECK (beginning IN ('empty', 'restoring', 'restored')),
    origin_file       TEXT,
    revision          BIGINT NOT NULL,
    -- Place in the history of reshardings, as JSON.
    lineage           TEXT   NOT NULL DEFAULT '{}',
    origin_moments    TEXT,
    UNIQUE (cluster, name),
    CHECK ((epoch IS NULL) = (owner_node IS NULL)),
    CHECK ((epoch IS NULL) = (owner_incarnation IS NULL)),
    CHECK ((beginning = 'restoring') = ((origin_file IS NULL) <> (origin_moments IS NULL)))
);
INSERT INTO shards
SELECT
    id, cluster, name, slots, stream, preferred, give_up, epoch, owner_node, owner_incarnation, beginning, origin_file, revision, '{}',
    '{"format":1,"items":[{"stream":' || origin_stream || ',"at":' || origin_at
        || ',"upto":' || coalesce(origin_upto, 0) || ',"slots":[]}]}'
FROM old_shards;
INSERT OR IGNORE INTO saved_streams SELECT * FROM old_saved_streams;
INSERT OR IGNORE INTO snapshots SELECT * FROM old_snapshots;
DROP TABLE old_shards;
DROP TABLE old_saved_streams;
DROP TABLE old_snapshots;
