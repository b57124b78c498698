-- Standing of each node in its role. Nodes that have joined before keep their rights.
ALTER TABLE identities ADD COLUMN admission TEXT COLLATE "C" NOT NULL DEFAULT 'member' CHECK (admission IN ('pending', 'member', 'removed'));

-- The API has authorities of its own.
ALTER TABLE authorities
    DROP CONSTRAINT authorities_purpose_check,
    ADD CONSTRAINT authorities_purpose_check CHECK (purpose IN ('nodes', 'clients', 'api'));
