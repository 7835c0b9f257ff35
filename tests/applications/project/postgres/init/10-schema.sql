CREATE TABLE orders (id serial PRIMARY KEY);
CREATE TABLE events (id serial PRIMARY KEY, name text NOT NULL, created timestamptz DEFAULT now());
