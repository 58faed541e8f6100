CREATE TABLE products (
  name  text PRIMARY KEY,
  cents integer NOT NULL,
  stock integer NOT NULL CHECK (stock >= 0)
);
INSERT INTO products VALUES ('lead', 1500, 1000), ('bowl', 900, 1000), ('kennel', 12000, 0);

CREATE TABLE orders (
  id        uuid PRIMARY KEY,
  email     text NOT NULL,
  cents     integer NOT NULL,
  state     text NOT NULL DEFAULT 'placed', -- then confirmed or failed
  placed_at timestamptz NOT NULL DEFAULT now()
);
CREATE INDEX ON orders (email);

-- These tables take the place of a bank, a warehouse and a mail service. Each ignores a key that it has seen.
CREATE TABLE payments (key text PRIMARY KEY, order_id uuid NOT NULL, cents integer NOT NULL);
CREATE TABLE parcels (key text PRIMARY KEY, order_id uuid NOT NULL, product text NOT NULL);
CREATE TABLE mails (key text PRIMARY KEY, recipient text NOT NULL, subject text NOT NULL);

-- The output of: kelpie outbox schema postgres
CREATE TABLE IF NOT EXISTS "kelpie_outbox" (
  seq        bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  uuid       uuid NOT NULL DEFAULT gen_random_uuid(),
  kind       text NOT NULL,
  queue      text NOT NULL DEFAULT 'default',
  payload    text,
  options    text,
  created_at timestamptz NOT NULL DEFAULT clock_timestamp(),
  error      text
);
