-- All data of the control plane: the schema that SQLite has after its migration with the same number. Those describe the columns.
-- Every later migration is needed for both databases. TEXT is compared byte by byte, as in SQLite.

CREATE TABLE counters (
    name  TEXT COLLATE "C" NOT NULL PRIMARY KEY,
    value BIGINT NOT NULL
);

CREATE TABLE platform (
    number BIGINT NOT NULL PRIMARY KEY CHECK (number = 1),
    id     TEXT COLLATE "C" NOT NULL
);

CREATE TABLE gateway (
    number      BIGINT NOT NULL PRIMARY KEY CHECK (number = 1),
    host        TEXT COLLATE "C",
    shared_port BIGINT,
    nodes       TEXT COLLATE "C" NOT NULL,
    last_port   BIGINT NOT NULL
);

CREATE TABLE tenants (
    id         TEXT COLLATE "C" NOT NULL PRIMARY KEY,
    number     BIGINT NOT NULL UNIQUE,
    name       TEXT COLLATE "C" NOT NULL UNIQUE,
    created_at BIGINT NOT NULL,
    revision   BIGINT NOT NULL,
    spec       TEXT COLLATE "C" NOT NULL DEFAULT '{}',
    crashes    TEXT COLLATE "C" NOT NULL DEFAULT '{"format":1,"items":[]}'
);

CREATE TABLE clusters (
    id                    TEXT COLLATE "C" NOT NULL PRIMARY KEY,
    tenant                TEXT COLLATE "C" NOT NULL REFERENCES tenants (id),
    name                  TEXT COLLATE "C" NOT NULL,
    state                 TEXT COLLATE "C" NOT NULL CHECK (state IN ('creating', 'active', 'deleting')),
    spec                  TEXT COLLATE "C" NOT NULL,
    seed                  BIGINT NOT NULL,
    users                 TEXT COLLATE "C" NOT NULL,
    certificate_pem       TEXT COLLATE "C",
    certificate_key_pem   TEXT COLLATE "C",
    certificate_not_after BIGINT,
    port                  BIGINT UNIQUE,
    slots_crossed_at      BIGINT,
    created_at            BIGINT NOT NULL,
    revision              BIGINT NOT NULL,
    tags                  TEXT COLLATE "C" NOT NULL DEFAULT '{}',
    is_protected          BOOLEAN NOT NULL DEFAULT FALSE,
    window_from           BIGINT,
    lowered               TEXT COLLATE "C",
    held_memory_bytes     BIGINT,
    UNIQUE (tenant, name),
    CHECK ((certificate_pem IS NULL) = (certificate_key_pem IS NULL)),
    CHECK ((certificate_pem IS NULL) = (certificate_not_after IS NULL))
);

CREATE TABLE nodes (
    id                     BIGINT NOT NULL PRIMARY KEY,
    zone                   TEXT COLLATE "C" NOT NULL,
    host                   TEXT COLLATE "C" NOT NULL,
    ports                  TEXT COLLATE "C" NOT NULL,
    memory_bytes           BIGINT NOT NULL,
    process                BIGINT NOT NULL,
    version                TEXT COLLATE "C" NOT NULL,
    registered_at          BIGINT NOT NULL,
    seen_at                BIGINT NOT NULL,
    revision               BIGINT NOT NULL,
    engine_version         BIGINT NOT NULL,
    certificate_expires_at BIGINT,
    metrics                TEXT COLLATE "C",
    policy                 TEXT COLLATE "C" NOT NULL DEFAULT 'active' CHECK (policy IN ('active', 'cordoned', 'drained'))
);

CREATE TABLE node_reports (
    node               BIGINT NOT NULL PRIMARY KEY REFERENCES nodes (id),
    at                 BIGINT NOT NULL,
    generation         BIGINT NOT NULL,
    replicas           TEXT COLLATE "C" NOT NULL,
    refusals           TEXT COLLATE "C" NOT NULL,
    plugins            TEXT COLLATE "C" NOT NULL,
    applied_generation BIGINT NOT NULL DEFAULT 0,
    forwarded_clients  BIGINT NOT NULL DEFAULT 0
);

CREATE TABLE shards (
    id                TEXT COLLATE "C" NOT NULL PRIMARY KEY,
    cluster           TEXT COLLATE "C" NOT NULL REFERENCES clusters (id),
    name              TEXT COLLATE "C" NOT NULL,
    slots             TEXT COLLATE "C" NOT NULL,
    stream            BIGINT NOT NULL UNIQUE,
    preferred         BIGINT NOT NULL REFERENCES nodes (id),
    give_up           BIGINT,
    epoch             BIGINT,
    owner_node        BIGINT,
    owner_incarnation BIGINT,
    beginning         TEXT COLLATE "C" NOT NULL CHECK (beginning IN ('empty', 'restoring', 'restored')),
    origin_stream     BIGINT,
    origin_at         BIGINT,
    origin_upto       BIGINT,
    origin_file       TEXT COLLATE "C",
    revision          BIGINT NOT NULL,
    UNIQUE (cluster, name),
    CHECK ((epoch IS NULL) = (owner_node IS NULL)),
    CHECK ((epoch IS NULL) = (owner_incarnation IS NULL)),
    CHECK (beginning = 'restoring' OR origin_stream IS NULL),
    CHECK ((origin_at IS NULL) = (origin_stream IS NULL)),
    CHECK (origin_upto IS NULL OR origin_stream IS NOT NULL),
    CHECK ((beginning = 'restoring') = ((origin_file IS NULL) <> (origin_stream IS NULL)))
);

CREATE TABLE replicas (
    shard               TEXT COLLATE "C" NOT NULL REFERENCES shards (id),
    node                BIGINT NOT NULL REFERENCES nodes (id),
    address             TEXT COLLATE "C" NOT NULL,
    state               TEXT COLLATE "C" NOT NULL CHECK (state IN ('wanted', 'leaving')),
    why                 TEXT COLLATE "C" NOT NULL,
    since               BIGINT NOT NULL,
    revision            BIGINT NOT NULL,
    replaces_node       BIGINT,
    replaces_generation BIGINT,
    PRIMARY KEY (shard, node),
    UNIQUE (node, address)
);

CREATE TABLE plugins (
    id         TEXT COLLATE "C" NOT NULL PRIMARY KEY,
    tenant     TEXT COLLATE "C" NOT NULL REFERENCES tenants (id) ON DELETE CASCADE,
    name       TEXT COLLATE "C" NOT NULL,
    version    TEXT COLLATE "C" NOT NULL,
    sha256     TEXT COLLATE "C" NOT NULL,
    bytes      BIGINT NOT NULL,
    manifest   TEXT COLLATE "C" NOT NULL,
    evicts     BOOLEAN NOT NULL,
    created_at BIGINT NOT NULL,
    UNIQUE (tenant, name, version),
    UNIQUE (tenant, sha256)
);
CREATE INDEX plugins_of_tenant ON plugins (tenant, id);

CREATE TABLE plugin_modules (
    plugin TEXT COLLATE "C" NOT NULL PRIMARY KEY REFERENCES plugins (id) ON DELETE CASCADE,
    module BYTEA NOT NULL
);

CREATE TABLE attachments (
    cluster     TEXT COLLATE "C" NOT NULL REFERENCES clusters (id),
    name        TEXT COLLATE "C" NOT NULL,
    plugin      TEXT COLLATE "C" NOT NULL REFERENCES plugins (id),
    attached_at BIGINT NOT NULL,
    revision    BIGINT NOT NULL,
    PRIMARY KEY (cluster, name)
);
CREATE INDEX attachments_of_plugin ON attachments (plugin);

CREATE TABLE snapshotters (
    id           BIGINT NOT NULL PRIMARY KEY,
    process      BIGINT NOT NULL,
    version      TEXT COLLATE "C" NOT NULL,
    store        TEXT COLLATE "C",
    host         TEXT COLLATE "C",
    metrics      TEXT COLLATE "C",
    seen_at      BIGINT NOT NULL,
    memory_bytes BIGINT
);

CREATE TABLE object_store (
    number BIGINT NOT NULL PRIMARY KEY CHECK (number = 1),
    name   TEXT COLLATE "C" NOT NULL
);

CREATE TABLE saved_streams (
    stream           BIGINT NOT NULL PRIMARY KEY REFERENCES shards (stream) ON DELETE CASCADE,
    newest_lsn       BIGINT,
    newest_begun_at  BIGINT,
    restorable_from  BIGINT,
    restorable_to    BIGINT,
    failure          TEXT COLLATE "C",
    failure_is_final BOOLEAN NOT NULL DEFAULT FALSE,
    stored_bytes     BIGINT NOT NULL DEFAULT 0,
    is_truncated     BOOLEAN NOT NULL DEFAULT FALSE,
    CHECK ((newest_lsn IS NULL) = (newest_begun_at IS NULL)),
    CHECK ((restorable_from IS NULL) = (restorable_to IS NULL))
);

CREATE TABLE snapshots (
    id         TEXT COLLATE "C" NOT NULL PRIMARY KEY,
    stream     BIGINT NOT NULL REFERENCES saved_streams (stream) ON DELETE CASCADE,
    lsn        BIGINT NOT NULL,
    written_at BIGINT NOT NULL,
    begun_at   BIGINT NOT NULL,
    keys       BIGINT NOT NULL,
    bytes      BIGINT NOT NULL,
    file       TEXT COLLATE "C" NOT NULL
);
CREATE INDEX snapshots_of_stream ON snapshots (stream, id);

CREATE TABLE removals (
    stream         BIGINT NOT NULL PRIMARY KEY,
    tenant         BIGINT NOT NULL,
    cluster        TEXT COLLATE "C" NOT NULL,
    shard          TEXT COLLATE "C" NOT NULL,
    keep_until     BIGINT NOT NULL,
    stored_bytes   BIGINT NOT NULL,
    final_snapshot TEXT COLLATE "C"
);

CREATE TABLE operations (
    id           TEXT COLLATE "C" NOT NULL PRIMARY KEY,
    tenant       TEXT COLLATE "C",
    cluster      TEXT COLLATE "C",
    kind         TEXT COLLATE "C" NOT NULL,
    parameters   TEXT COLLATE "C" NOT NULL,
    target       TEXT COLLATE "C" NOT NULL,
    locks        TEXT COLLATE "C" NOT NULL,
    state        TEXT COLLATE "C" NOT NULL CHECK (state IN ('pending', 'running', 'succeeded', 'failed')),
    steps        TEXT COLLATE "C" NOT NULL,
    error_code   TEXT COLLATE "C",
    error_detail TEXT COLLATE "C",
    created_at   BIGINT NOT NULL,
    finished_at  BIGINT,
    revision     BIGINT NOT NULL,
    CHECK ((error_code IS NULL) = (error_detail IS NULL))
);
CREATE INDEX operations_under_way ON operations (id) WHERE state IN ('pending', 'running');
CREATE INDEX operations_of_tenant ON operations (tenant, id);
CREATE INDEX operations_finished ON operations (finished_at);

CREATE TABLE locks (
    name      TEXT COLLATE "C" NOT NULL PRIMARY KEY,
    operation TEXT COLLATE "C" NOT NULL REFERENCES operations (id)
);
CREATE INDEX locks_of_operation ON locks (operation);

CREATE TABLE api_keys (
    id            TEXT COLLATE "C" NOT NULL PRIMARY KEY,
    tenant        TEXT COLLATE "C" REFERENCES tenants (id) ON DELETE CASCADE,
    name          TEXT COLLATE "C" NOT NULL,
    role          TEXT COLLATE "C" NOT NULL CHECK (role IN ('owner', 'admin', 'operator', 'viewer', 'metrics')),
    secret_sha256 TEXT COLLATE "C" NOT NULL,
    created_at    BIGINT NOT NULL,
    expires_at    BIGINT,
    revoked_at    BIGINT,
    revision      BIGINT NOT NULL
);
CREATE INDEX api_keys_of_tenant ON api_keys (tenant, id);

CREATE TABLE failovers (
    id             TEXT COLLATE "C" NOT NULL PRIMARY KEY,
    shard          TEXT COLLATE "C" NOT NULL,
    expect         BIGINT NOT NULL,
    to_node        BIGINT NOT NULL,
    to_incarnation BIGINT NOT NULL,
    reason         TEXT COLLATE "C" NOT NULL CHECK (reason IN ('owner-silent', 'given-up')),
    outcome        TEXT COLLATE "C" NOT NULL CHECK (outcome IN ('unknown', 'won', 'lost')),
    outcome_epoch  BIGINT,
    begun_at       BIGINT NOT NULL,
    ended_at       BIGINT,
    CHECK ((outcome = 'unknown') = (outcome_epoch IS NULL))
);
CREATE INDEX failovers_begun ON failovers (begun_at);

CREATE TABLE events (
    id      TEXT COLLATE "C" NOT NULL PRIMARY KEY,
    at      BIGINT NOT NULL,
    kind    TEXT COLLATE "C" NOT NULL,
    message TEXT COLLATE "C" NOT NULL,
    tenant  TEXT COLLATE "C",
    cluster TEXT COLLATE "C",
    shard   TEXT COLLATE "C",
    node    BIGINT
);
CREATE INDEX events_of_tenant ON events (tenant, id);
CREATE INDEX events_of_cluster ON events (cluster, id);
CREATE INDEX events_at ON events (at);

CREATE TABLE audit_log (
    id           TEXT COLLATE "C" NOT NULL PRIMARY KEY,
    started_at   BIGINT NOT NULL,
    completed_at BIGINT,
    api_key      TEXT COLLATE "C" NOT NULL,
    tenant       TEXT COLLATE "C",
    method       TEXT COLLATE "C" NOT NULL,
    path         TEXT COLLATE "C" NOT NULL,
    source       TEXT COLLATE "C" NOT NULL,
    status       BIGINT,
    problem      TEXT COLLATE "C"
);
CREATE INDEX audit_log_of_tenant ON audit_log (tenant, id);
CREATE INDEX audit_log_started ON audit_log (started_at);

CREATE TABLE remembered (
    api_key         TEXT COLLATE "C" NOT NULL,
    idempotency_key TEXT COLLATE "C" NOT NULL,
    request_sha256  TEXT COLLATE "C" NOT NULL,
    status          BIGINT NOT NULL,
    body            TEXT COLLATE "C" NOT NULL,
    expires_at      BIGINT NOT NULL,
    PRIMARY KEY (api_key, idempotency_key)
);
CREATE INDEX remembered_expires ON remembered (expires_at);

CREATE TABLE control_planes (
    name     TEXT COLLATE "C" NOT NULL PRIMARY KEY,
    process  BIGINT NOT NULL,
    leads    BOOLEAN NOT NULL,
    host     TEXT COLLATE "C" NOT NULL,
    metrics  TEXT COLLATE "C",
    seen_at  BIGINT NOT NULL,
    revision BIGINT NOT NULL
);
CREATE UNIQUE INDEX control_planes_one_leader ON control_planes (leads) WHERE leads;

CREATE TABLE recovery (
    number           BIGINT NOT NULL PRIMARY KEY CHECK (number = 1),
    generation       BIGINT NOT NULL,
    at               BIGINT NOT NULL,
    abandons_missing BOOLEAN NOT NULL
);

CREATE TABLE recalled (
    node     BIGINT NOT NULL PRIMARY KEY,
    recovery BIGINT NOT NULL REFERENCES recovery (number) ON DELETE CASCADE,
    desired  BYTEA NOT NULL
);

INSERT INTO platform (number, id)
VALUES (1, substr(md5(gen_random_uuid()::TEXT), 1, 16));

INSERT INTO counters (name, value)
VALUES
    ('generation', 1),
    ('tenant', 1),
    ('stream', 1);

-- Version of each table of the world, changed by triggers. A process reads only those tables again that another one has changed.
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

-- Takes the lock of writers first, which a change by hand does not hold yet. The new version is random: after a failover that has
-- lost commits, a count would reach the same number again with other rows.
CREATE FUNCTION count_change() RETURNS trigger LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
BEGIN
    PERFORM FROM counters WHERE name = 'generation' FOR UPDATE;
    -- Once in a transaction: each update of the same row would be slower than the last.
    UPDATE counters
    SET value = (random() * 9e18)::BIGINT
    WHERE name = TG_TABLE_NAME::TEXT COLLATE "C" AND NOT xmin = pg_current_xact_id()::XID;
    RETURN NULL;
END $$;

CREATE TRIGGER count_change AFTER INSERT OR UPDATE OR DELETE ON platform FOR EACH ROW EXECUTE FUNCTION count_change();
CREATE TRIGGER count_change AFTER INSERT OR UPDATE OR DELETE ON gateway FOR EACH ROW EXECUTE FUNCTION count_change();
CREATE TRIGGER count_change AFTER INSERT OR UPDATE OR DELETE ON tenants FOR EACH ROW EXECUTE FUNCTION count_change();
CREATE TRIGGER count_change AFTER INSERT OR UPDATE OR DELETE ON clusters FOR EACH ROW EXECUTE FUNCTION count_change();
CREATE TRIGGER count_change AFTER INSERT OR UPDATE OR DELETE ON shards FOR EACH ROW EXECUTE FUNCTION count_change();
CREATE TRIGGER count_change AFTER INSERT OR UPDATE OR DELETE ON replicas FOR EACH ROW EXECUTE FUNCTION count_change();
CREATE TRIGGER count_change AFTER INSERT OR UPDATE OR DELETE ON attachments FOR EACH ROW EXECUTE FUNCTION count_change();
CREATE TRIGGER count_change AFTER INSERT OR UPDATE OR DELETE ON nodes FOR EACH ROW EXECUTE FUNCTION count_change();
CREATE TRIGGER count_change AFTER INSERT OR UPDATE OR DELETE ON node_reports FOR EACH ROW EXECUTE FUNCTION count_change();
CREATE TRIGGER count_change AFTER INSERT OR UPDATE OR DELETE ON operations FOR EACH ROW EXECUTE FUNCTION count_change();
CREATE TRIGGER count_change AFTER INSERT OR UPDATE OR DELETE ON snapshotters FOR EACH ROW EXECUTE FUNCTION count_change();
CREATE TRIGGER count_change AFTER INSERT OR UPDATE OR DELETE ON object_store FOR EACH ROW EXECUTE FUNCTION count_change();
CREATE TRIGGER count_change AFTER INSERT OR UPDATE OR DELETE ON saved_streams FOR EACH ROW EXECUTE FUNCTION count_change();
CREATE TRIGGER count_change AFTER INSERT OR UPDATE OR DELETE ON removals FOR EACH ROW EXECUTE FUNCTION count_change();
CREATE TRIGGER count_change AFTER INSERT OR UPDATE OR DELETE ON control_planes FOR EACH ROW EXECUTE FUNCTION count_change();
CREATE TRIGGER count_change AFTER INSERT OR UPDATE OR DELETE ON recovery FOR EACH ROW EXECUTE FUNCTION count_change();
CREATE TRIGGER count_change AFTER INSERT OR UPDATE OR DELETE ON recalled FOR EACH ROW EXECUTE FUNCTION count_change();
