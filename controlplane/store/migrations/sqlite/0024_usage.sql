-- Owner of each stream that has usage. Outlives the shard, the cluster and the tenant.
CREATE TABLE usage_streams (
    stream       BIGINT NOT NULL PRIMARY KEY,
    tenant       TEXT NOT NULL,
    tenant_name  TEXT NOT NULL,
    cluster      TEXT NOT NULL,
    cluster_name TEXT NOT NULL,
    created_at   BIGINT NOT NULL
);

CREATE INDEX usage_streams_of_tenant ON usage_streams (tenant);
CREATE INDEX usage_streams_of_cluster ON usage_streams (cluster);

INSERT INTO usage_streams (stream, tenant, tenant_name, cluster, cluster_name, created_at)
SELECT shards.stream, tenants.id, tenants.name, clusters.id, clusters.name, clusters.created_at
FROM shards
JOIN clusters ON clusters.id = shards.cluster
JOIN tenants ON tenants.id = clusters.tenant;

-- Usage of a stream in an hour since the Unix epoch, as one process of a data node has counted it. The sweeps are process 0.
CREATE TABLE usage (
    stream            BIGINT NOT NULL,
    hour              BIGINT NOT NULL,
    process           BIGINT NOT NULL,
    memory_byte_hours BIGINT NOT NULL,
    stored_byte_hours BIGINT NOT NULL,
    processor_micros  BIGINT NOT NULL,
    requests          BIGINT NOT NULL,
    input_bytes       BIGINT NOT NULL,
    output_bytes      BIGINT NOT NULL,
    log_bytes         BIGINT NOT NULL,
    PRIMARY KEY (stream, hour, process)
) WITHOUT ROWID;

CREATE INDEX usage_by_hour ON usage (hour);

-- Newest sweep over memory and stored bytes. At most one row.
CREATE TABLE usage_sweep (
    id          BIGINT NOT NULL PRIMARY KEY CHECK (id = 1),
    begins_at   BIGINT NOT NULL,
    ends_at     BIGINT NOT NULL,
    next_stream BIGINT,
    revision    BIGINT NOT NULL
);

INSERT INTO counters (name, value) VALUES ('usage_sweep', 1);
