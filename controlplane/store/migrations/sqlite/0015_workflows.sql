-- Number of changes of the world, raised by triggers. A process that has the world in memory sees from it whether its copy is current.
INSERT INTO counters (name, value)
VALUES ('version', 1);

-- The table no longer knows the kinds of operations: their parameters are JSON, and their locks are names.
CREATE TABLE new_operations (
    id           TEXT   NOT NULL PRIMARY KEY,
    tenant       TEXT,
    cluster      TEXT,
    kind         TEXT   NOT NULL,
    parameters   TEXT   NOT NULL,
    target       TEXT   NOT NULL,
    locks        TEXT   NOT NULL,
    state        TEXT   NOT NULL CHECK (state IN ('pending', 'running', 'succeeded', 'failed')),
    steps        TEXT   NOT NULL,
    error_code   TEXT,
    error_detail TEXT,
    created_at   BIGINT NOT NULL,
    finished_at  BIGINT,
    revision     BIGINT NOT NULL,
    CHECK ((error_code IS NULL) = (error_detail IS NULL))
);

INSERT INTO new_operations
SELECT
    old.id,
    old.tenant,
    old.cluster,
    old.kind,
    -- Leaves out what is NULL.
    json_patch('{}', json_object(
        'shard', kind_shard,
        'to', kind_node,
        'name', kind_plugin,
        'version', kind_version,
        'generation', kind_generation,
        'begun_from', kind_begun_from
    )),
    coalesce(coalesce(tenants.name, old.tenant) || '/' || coalesce(clusters.name, old.cluster), 'all log groups')
        || coalesce('/' || coalesce(shards.name, kind_shard) || ' to data-' || kind_node, '')
        || coalesce(': ' || kind_plugin, '')
        || coalesce('@' || kind_version, ''),
    json_object('format', 1, 'items', json_array(CASE old.kind
        WHEN 'verify-log' THEN 'verify-log'
        WHEN 'create-snapshots' THEN 'snapshots/' || old.cluster
        ELSE 'cluster/' || old.cluster
    END)),
    old.state,
    old.steps,
    old.error_code,
    old.error_detail,
    old.created_at,
    old.finished_at,
    old.revision
FROM operations AS old
LEFT JOIN tenants ON tenants.id = old.tenant
LEFT JOIN clusters ON clusters.id = old.cluster
LEFT JOIN shards ON shards.id = old.kind_shard;

DROP TABLE operations;
ALTER TABLE new_operations RENAME TO operations;

CREATE INDEX operations_under_way ON operations (id) WHERE state IN ('pending', 'running');

CREATE INDEX operations_of_tenant ON operations (tenant, id);

CREATE INDEX operations_finished ON operations (finished_at);

-- Locks of unfinished operations.
CREATE TABLE locks (
    name      TEXT NOT NULL PRIMARY KEY,
    operation TEXT NOT NULL REFERENCES operations (id)
);

CREATE INDEX locks_of_operation ON locks (operation);

-- Two verifications could be requested at the same time. The second one runs without a lock.
INSERT OR IGNORE INTO locks
SELECT json_extract(locks, '$.items[0]'), id
FROM operations
WHERE state IN ('pending', 'running')
ORDER BY id;

UPDATE operations
SET locks = '{"format":1,"items":[]}'
WHERE state IN ('pending', 'running') AND id NOT IN (SELECT operation FROM locks);
