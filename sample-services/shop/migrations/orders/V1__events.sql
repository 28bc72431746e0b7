-- The orders themselves. Rows are only ever added.
CREATE TABLE events (
  order_id uuid NOT NULL,
  version integer NOT NULL,
  at timestamptz NOT NULL DEFAULT clock_timestamp(),
  event jsonb NOT NULL,
  PRIMARY KEY (order_id, version)
);

-- One row for each open order: when the saga stops waiting for a reply.
CREATE TABLE deadlines (
  order_id uuid PRIMARY KEY,
  placed_at timestamptz NOT NULL DEFAULT now(),
  due_at timestamptz NOT NULL,
  missed integer NOT NULL DEFAULT 0,
  traceparent text NOT NULL
);
CREATE INDEX ON deadlines (due_at);
