-- Replicas of a node may share a port.
CREATE TABLE new_replicas (
    shard               TEXT    NOT NULL REFERENCES shards (id),
    node                BIGINT  NOT NULL REFERENCES nodes (id),
    port                BIGINT  NOT NULL,
    state               TEXT    NOT NULL CHECK (state IN ('wanted', 'leaving')),
    why                 TEXT    NOT NULL,
    since               BIGINT  NOT NULL,
    revision            BIGINT  NOT NULL,
    replaces_node       BIGINT,
    replaces_generation BIGINT,
    shares_port         BOOLEAN NOT NULL DEFAULT FALSE,
    PRIMARY KEY (shard, node)
);
INSERT INTO new_replicas SELECT *, FALSE FROM replicas;
DROP TABLE replicas;
ALTER TABLE new_replicas RENAME TO replicas;
CREATE UNIQUE INDEX replicas_by_own_port ON replicas (node, port) WHERE NOT shares_port;

-- The replicas in a report are stored in pages of neighbouring streams, so that a change writes few of them. Nodes repeat their reports.
DELETE FROM node_reports;
ALTER TABLE node_reports DROP COLUMN replicas;
CREATE TABLE report_pages (
    node     BIGINT NOT NULL REFERENCES node_reports (node) ON DELETE CASCADE,
    page     BIGINT NOT NULL,
    replicas TEXT   NOT NULL,
    PRIMARY KEY (node, page)
);
