-- Replicas of a node may share a port.
ALTER TABLE replicas ADD COLUMN shares_port BOOLEAN NOT NULL DEFAULT FALSE, DROP CONSTRAINT replicas_node_address_key;
CREATE UNIQUE INDEX replicas_by_own_port ON replicas (node, port) WHERE NOT shares_port;

-- The replicas in a report are stored in pages of neighbouring streams, so that a change writes few of them. Nodes repeat their reports.
DELETE FROM node_reports;
ALTER TABLE node_reports DROP COLUMN replicas;
CREATE TABLE report_pages (
    node     BIGINT NOT NULL REFERENCES node_reports (node) ON DELETE CASCADE,
    page     BIGINT NOT NULL,
    replicas TEXT COLLATE "C" NOT NULL,
    PRIMARY KEY (node, page)
);
