-- Login by client certificates, as JSON. NULL: there is none.
ALTER TABLE clusters ADD COLUMN client_certificates TEXT;
