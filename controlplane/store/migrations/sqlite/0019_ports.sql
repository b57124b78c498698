-- A replica has only a port. Its host is that of its node, which may change.
CREATE TABLE new_replicas (
    shard               TEXT   NOT NULL REFERENCES shards (id),
    node                BIGINT NOT NULL REFERENCES nodes (id),
    port                BIGINT NOT NULL,
    state               TEXT   NOT NULL CHECK (state IN ('wanted', 'leaving')),
    why                 TEXT   NOT NULL,
    since               BIGINT NOT NULL,
    revision            BIGINT NOT NULL,
    replaces_node       BIGINT,
    replaces_generation BIGINT,
    PRIMARY KEY (shard, node),
    UNIQUE (node, port)
);
INSERT INTO new_replicas
SELECT
    shard, node, CAST(substr(address, length(rtrim(address, '0123456789')) + 1) AS BIGINT),
    state, why, since, revision, replaces_node, replaces_generation
FROM replicas;
DROP TABLE replicas;
ALTER TABLE new_replicas RENAME TO replicas;

-- The list has other items now. The control plane writes it again.
UPDATE gateway SET nodes = '{"format":1,"items":[]}';
