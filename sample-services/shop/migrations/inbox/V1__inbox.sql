-- The last reply about each order, from which a repeated or late command is answered.
CREATE TABLE inbox (
  order_id uuid PRIMARY KEY,
  reply jsonb NOT NULL
);
