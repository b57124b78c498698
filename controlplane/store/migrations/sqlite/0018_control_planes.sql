-- Processes of the control plane. The one that leads holds the lease to reconcile.
CREATE TABLE control_planes (
    name     TEXT    NOT NULL PRIMARY KEY,
    process  BIGINT  NOT NULL,
    leads    BOOLEAN NOT NULL,
    host     TEXT    NOT NULL,
    -- Address for Prometheus.
    metrics  TEXT,
    seen_at  BIGINT  NOT NULL,
    revision BIGINT  NOT NULL
);

CREATE UNIQUE INDEX control_planes_one_leader ON control_planes (leads) WHERE leads;

-- Recovery in progress. At most one row.
CREATE TABLE recovery (
    number           BIGINT  NOT NULL PRIMARY KEY CHECK (number = 1),
    generation       BIGINT  NOT NULL,
    at               BIGINT  NOT NULL,
    abandons_missing BOOLEAN NOT NULL
);

-- Desired states that nodes have returned for the recovery.
CREATE TABLE recalled (
    node     BIGINT NOT NULL PRIMARY KEY,
    recovery BIGINT NOT NULL REFERENCES recovery (number) ON DELETE CASCADE,
    desired  BLOB   NOT NULL
);

DELETE FROM counters WHERE name = 'version';

-- Number of changes of each table of the world, raised by triggers. A process reads only those tables again that another one has changed.
INSERT INTO counters (name, value)
VALUES
    ('platform', 1),
    ('gateway', 1),
    ('tenants', 1),
    ('clusters', 1),
    ('shards', 1),
    ('replicas', 1),
    ('attachments', 1),
    ('nodes', 1),
    ('node_reports', 1),
    ('operations', 1),
    ('snapshotters', 1),
    ('object_store', 1),
    ('saved_streams', 1),
    ('removals', 1),
    ('control_planes', 1),
    ('recovery', 1),
    ('recalled', 1);
