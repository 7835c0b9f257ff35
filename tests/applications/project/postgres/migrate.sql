ALTER TABLE orders ADD COLUMN IF NOT EXISTS name text;
INSERT INTO events (name) VALUES ('migrated');
