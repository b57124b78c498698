-- Generation that the log had when it was found to be ahead of this database. 0 if it never was.
INSERT INTO counters (name, value) VALUES ('logged_generation', 0);
