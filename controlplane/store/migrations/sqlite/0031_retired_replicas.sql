-- A retired replica still answers at its address. A replica of a new shard may have the port of an older one.
CREATE TABLE new_replicas (
    shard               TEXT    NOT NULL REFERENCES shards (id),
    node                BIGINT  NOT NULL REFERENCES nodes (id),
    port                BIGINT  NOT NULL,
    state               TEXT    NOT NULL CHECK (state IN ('wanted', 'leaving', 'retired')),
    why                 TEXT    NOT NULL,
    since               BIGINT  NOT NULL,
    revision            BIGINT  NOT NULL,
    replaces_node       BIGINT,
    replaces_generation BIGINT,
    shares_port         BOOLEAN NOT NULL DEFAULT FALSE,
    inherits_port       BOOLEAN NOT NULL DEFAULT FALSE,
    PRIMARY KEY (shard, node)
);
INSERT INTO new_replicas SELECT *, FALSE FROM replicas;
DROP TABLE replicas;
ALTER TABLE new_replicas RENAME TO replicas;
CREATE UNIQUE INDEX replicas_by_own_port ON replicas (node, port) WHERE NOT shares_port AND NOT inherits_port;
CREATE INDEX retired_replicas ON replicas (node) WHERE state = 'retired';
