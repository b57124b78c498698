-- Newest lines that the plugins of a cluster have printed, and their newest faults.
CREATE TABLE plugin_logs (
    cluster TEXT   NOT NULL REFERENCES clusters (id) ON DELETE CASCADE,
    id      TEXT   NOT NULL,
    at      BIGINT NOT NULL,
    node    BIGINT NOT NULL,
    plugin  TEXT   NOT NULL,
    version TEXT   NOT NULL,
    level   TEXT   NOT NULL,
    line    TEXT   NOT NULL,
    PRIMARY KEY (cluster, id)
);
