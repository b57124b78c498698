-- Crashes of data nodes in the code of a tenant, as a list in JSON.
ALTER TABLE tenants ADD COLUMN crashes TEXT NOT NULL DEFAULT '{"format":1,"items":[]}';
