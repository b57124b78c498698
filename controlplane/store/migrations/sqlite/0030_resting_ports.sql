-- Ports that clusters have left, and that no other tenant gets. The host is empty for the port of a URL. A row outlives its tenant.
CREATE TABLE resting_ports (
    host        TEXT NOT NULL,
    port        BIGINT NOT NULL,
    tenant      TEXT,
    tenant_name TEXT NOT NULL,
    cluster     TEXT NOT NULL,
    since       BIGINT,
    until       BIGINT,
    PRIMARY KEY (host, port)
);

INSERT INTO counters (name, value) VALUES ('resting_ports', 1);
