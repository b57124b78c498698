-- Newest report of each process, as JSON.
CREATE TABLE processes (
    name    TEXT COLLATE "C" NOT NULL PRIMARY KEY,
    report  TEXT COLLATE "C" NOT NULL,
    seen_at BIGINT NOT NULL
);

INSERT INTO counters (name, value) VALUES ('processes', 1);

CREATE TRIGGER count_change AFTER INSERT OR UPDATE OR DELETE ON processes FOR EACH ROW EXECUTE FUNCTION count_change();
