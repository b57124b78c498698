-- Ports that clusters have left, and that no other tenant gets. The host is empty for the port of a URL. A row outlives its tenant.
CREATE TABLE resting_ports (
    host        TEXT COLLATE "C" NOT NULL,
    port        BIGINT NOT NULL,
    tenant      TEXT COLLATE "C",
    tenant_name TEXT COLLATE "C" NOT NULL,
    cluster     TEXT COLLATE "C" NOT NULL,
    since       BIGINT,
    until       BIGINT,
    PRIMARY KEY (host, port)
);

INSERT INTO counters (name, value) VALUES ('resting_ports', 1);

CREATE TRIGGER count_change AFTER INSERT OR UPDATE OR DELETE ON resting_ports FOR EACH ROW EXECUTE FUNCTION count_change();
