-- Standing of each node in its role. Nodes that have joined before keep their rights.
ALTER TABLE identities ADD COLUMN admission TEXT NOT NULL DEFAULT 'member' CHECK (admission IN ('pending', 'member', 'removed'));

-- The API has authorities of its own. SQLite can't change a check.
CREATE TABLE new_authorities (
    purpose         TEXT   NOT NULL CHECK (purpose IN ('nodes', 'clients', 'api')),
    sha256          TEXT   NOT NULL,
    state           TEXT   NOT NULL CHECK (state IN ('next', 'active', 'previous', 'retired')),
    certificate_pem TEXT   NOT NULL,
    key_pem         TEXT   NOT NULL,
    created_at      BIGINT NOT NULL,
    since           BIGINT NOT NULL,
    revision        BIGINT NOT NULL,
    PRIMARY KEY (purpose, sha256)
);

INSERT INTO new_authorities SELECT purpose, sha256, state, certificate_pem, key_pem, created_at, since, revision FROM authorities;
DROP TABLE authorities;
ALTER TABLE new_authorities RENAME TO authorities;
CREATE UNIQUE INDEX authorities_one_in_each_state ON authorities (purpose, state) WHERE state <> 'retired';
