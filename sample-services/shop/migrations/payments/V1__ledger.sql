-- Charges are positive and refunds negative. Rows are only ever added.
CREATE TABLE ledger (
  position bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  order_id uuid NOT NULL,
  at timestamptz NOT NULL DEFAULT now(),
  cents bigint NOT NULL
);
CREATE INDEX ON ledger (order_id);
