-- Newest lines that the plugins of a cluster have printed, and their newest faults.
CREATE TABLE plugin_logs (
    cluster TEXT COLLATE "C" NOT NULL REFERENCES clusters (id) ON DELETE CASCADE,
    id      TEXT COLLATE "C" NOT NULL,
    at      BIGINT NOT NULL,
    node    BIGINT NOT NULL,
    plugin  TEXT COLLATE "C" NOT NULL,
    version TEXT COLLATE "C" NOT NULL,
    level   TEXT COLLATE "C" NOT NULL,
    line    TEXT COLLATE "C" NOT NULL,
    PRIMARY KEY (cluster, id)
);
