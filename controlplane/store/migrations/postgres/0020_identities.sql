-- Certificate authorities, with their private keys.
CREATE TABLE authorities (
    purpose         TEXT COLLATE "C" NOT NULL CHECK (purpose IN ('nodes', 'clients')),
    sha256          TEXT COLLATE "C" NOT NULL,
    state           TEXT COLLATE "C" NOT NULL CHECK (state IN ('next', 'active', 'previous', 'retired')),
    certificate_pem TEXT COLLATE "C" NOT NULL,
    key_pem         TEXT COLLATE "C" NOT NULL,
    created_at      BIGINT NOT NULL,
    since           BIGINT NOT NULL,
    revision        BIGINT NOT NULL,
    PRIMARY KEY (purpose, sha256)
);

CREATE UNIQUE INDEX authorities_one_in_each_state ON authorities (purpose, state) WHERE state <> 'retired';

-- Public keys of nodes, and their names.
CREATE TABLE identities (
    key_sha256 TEXT COLLATE "C" NOT NULL PRIMARY KEY,
    role       TEXT COLLATE "C" NOT NULL CHECK (role IN ('log', 'data', 'snapshot')),
    node       BIGINT NOT NULL,
    address    TEXT COLLATE "C",
    expires_at BIGINT NOT NULL,
    confirmed  BIGINT NOT NULL,
    joined_at  BIGINT NOT NULL,
    revoked_at BIGINT,
    revision   BIGINT NOT NULL
);

CREATE UNIQUE INDEX identities_one_key_for_each_node ON identities (role, node) WHERE revoked_at IS NULL;

CREATE TABLE join_tokens (
    id            TEXT COLLATE "C" NOT NULL PRIMARY KEY,
    roles         TEXT COLLATE "C" NOT NULL,
    secret_sha256 TEXT COLLATE "C" NOT NULL UNIQUE,
    created_at    BIGINT NOT NULL,
    expires_at    BIGINT,
    revoked_at    BIGINT,
    revision      BIGINT NOT NULL
);

ALTER TABLE nodes DROP COLUMN certificate_expires_at;

-- SHA-256 of the certificate's authority, or of the chain if the operator has supplied it.
ALTER TABLE clusters ADD COLUMN certificate_source TEXT COLLATE "C";

INSERT INTO counters (name, value) VALUES ('authorities', 1), ('identities', 1), ('join_tokens', 1);

CREATE TRIGGER count_change AFTER INSERT OR UPDATE OR DELETE ON authorities FOR EACH ROW EXECUTE FUNCTION count_change();
CREATE TRIGGER count_change AFTER INSERT OR UPDATE OR DELETE ON identities FOR EACH ROW EXECUTE FUNCTION count_change();
CREATE TRIGGER count_change AFTER INSERT OR UPDATE OR DELETE ON join_tokens FOR EACH ROW EXECUTE FUNCTION count_change();
