-- Orders with events that the read models have not seen. A position in `events` would not do:
-- transactions commit out of order, so a reader could pass an event that is not visible yet.
CREATE TABLE projection_queue (
  position bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  order_id uuid NOT NULL
);

-- Stays empty. Writers of the read models lock it, because locking those would keep autovacuum out.
CREATE TABLE projection_lock ();

CREATE TABLE order_history (
  id uuid PRIMARY KEY,
  customer text NOT NULL,
  placed_at timestamptz NOT NULL,
  status text NOT NULL,
  lines jsonb NOT NULL,
  total_cents bigint NOT NULL
);
CREATE INDEX ON order_history (customer, placed_at);
CREATE INDEX ON order_history (placed_at);

CREATE TABLE sales (
  sku text PRIMARY KEY,
  units bigint NOT NULL,
  revenue_cents bigint NOT NULL
);
