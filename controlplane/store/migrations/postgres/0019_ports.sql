-- A replica has only a port. Its host is that of its node, which may change.
ALTER TABLE replicas ALTER COLUMN address TYPE BIGINT USING CAST(substr(address, length(rtrim(address, '0123456789')) + 1) AS BIGINT);
ALTER TABLE replicas RENAME COLUMN address TO port;

-- The list has other items now. The control plane writes it again.
UPDATE gateway SET nodes = '{"format":1,"items":[]}';
