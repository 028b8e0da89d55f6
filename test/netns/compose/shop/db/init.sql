CREATE TABLE products (name text);
INSERT INTO products VALUES ('tea'), ('coffee');
CREATE TABLE migrations (at timestamptz DEFAULT now());
