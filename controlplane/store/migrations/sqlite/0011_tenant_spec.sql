-- Settings of a tenant, as JSON. Missing ones have their default.
ALTER TABLE tenants ADD COLUMN spec TEXT NOT NULL DEFAULT '{}';
