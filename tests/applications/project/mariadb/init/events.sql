CREATE TABLE IF NOT EXISTS events (name text NOT NULL);
INSERT INTO events VALUES ('initialized');
