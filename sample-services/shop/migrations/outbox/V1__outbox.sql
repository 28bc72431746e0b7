-- Messages that a committed transaction has promised, until the broker has them.
CREATE TABLE outbox (
  position bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  id uuid NOT NULL DEFAULT gen_random_uuid(),
  subject text NOT NULL,
  message jsonb NOT NULL,
  traceparent text NOT NULL
);
