-- Data nodes learn the host of the URLs also without a shared port: they name it to clients that must connect again.
CREATE TABLE new_gateway (
    number      BIGINT NOT NULL PRIMARY KEY CHECK (number = 1),
    host        TEXT,
    shared_port BIGINT,
    nodes       TEXT   NOT NULL,
    last_port   BIGINT NOT NULL
);
INSERT INTO new_gateway SELECT number, shared_host, shared_port, nodes, last_port FROM gateway;
DROP TABLE gateway;
ALTER TABLE new_gateway RENAME TO gateway;
