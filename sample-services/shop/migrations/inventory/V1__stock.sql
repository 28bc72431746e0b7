CREATE TABLE products (
  sku text PRIMARY KEY,
  name text NOT NULL,
  price_cents bigint NOT NULL CHECK (price_cents > 0),
  received integer NOT NULL,
  available integer NOT NULL CHECK (available >= 0)
);

CREATE TABLE reservations (
  order_id uuid NOT NULL,
  sku text NOT NULL REFERENCES products,
  quantity integer NOT NULL CHECK (quantity > 0),
  PRIMARY KEY (order_id, sku)
);

INSERT INTO products VALUES
  ('beans', 'Coffee beans, 1 kg', 2400, 50000, 50000),
  ('filters', 'Paper filters', 450, 50000, 50000),
  ('grinder', 'Hand grinder', 8900, 50000, 50000),
  ('kettle', 'Pouring kettle', 5200, 50000, 50000),
  ('machine', 'Espresso machine', 64900, 50000, 50000),
  ('mug', 'Anniversary mug', 1500, 5, 5);
