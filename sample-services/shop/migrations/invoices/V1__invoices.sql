CREATE TABLE invoices (
  number bigint GENERATED ALWAYS AS IDENTITY (START WITH 1001) PRIMARY KEY,
  order_id uuid NOT NULL UNIQUE,
  customer text NOT NULL,
  address text NOT NULL,
  cents bigint NOT NULL,
  issued_at timestamptz NOT NULL DEFAULT now(),
  voided_at timestamptz
);
