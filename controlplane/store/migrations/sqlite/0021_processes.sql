-- Newest report of each process, as JSON.
CREATE TABLE processes (
    name    TEXT   NOT NULL PRIMARY KEY,
    report  TEXT   NOT NULL,
    seen_at BIGINT NOT NULL
);

INSERT INTO counters (name, value) VALUES ('processes', 1);
