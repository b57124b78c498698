-- A retired replica still answers at its address. A replica of a new shard may have the port of an older one.
ALTER TABLE replicas
    ADD COLUMN inherits_port BOOLEAN NOT NULL DEFAULT FALSE,
    DROP CONSTRAINT replicas_state_check,
    ADD CONSTRAINT replicas_state_check CHECK (state IN ('wanted', 'leaving', 'retired'));
DROP INDEX replicas_by_own_port;
CREATE UNIQUE INDEX replicas_by_own_port ON replicas (node, port) WHERE NOT shares_port AND NOT inherits_port;
CREATE INDEX retired_replicas ON replicas (node) WHERE state = 'retired';
