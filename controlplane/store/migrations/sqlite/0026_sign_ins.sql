-- Links that sign in to the console once, and the sessions that they have begun.
CREATE TABLE sign_ins (
    secret_sha256 TEXT   NOT NULL PRIMARY KEY,
    api_key       TEXT   NOT NULL REFERENCES api_keys (id) ON DELETE CASCADE,
    is_link       BOOLEAN NOT NULL,
    expires_at    BIGINT NOT NULL
);
CREATE INDEX sign_ins_of_key ON sign_ins (api_key, is_link, expires_at);
