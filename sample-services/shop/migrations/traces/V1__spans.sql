CREATE TABLE spans (
  trace_id text NOT NULL,
  id text NOT NULL,
  position bigint GENERATED ALWAYS AS IDENTITY UNIQUE,
  span jsonb NOT NULL,
  PRIMARY KEY (trace_id, id)
);
