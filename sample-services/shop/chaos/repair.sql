-- Removes the fault of plant.sql and its damage, so that later audits can pass.
BEGIN;
SET LOCAL client_min_messages = warning;
DROP FUNCTION IF EXISTS planted_fault CASCADE;
UPDATE products SET available = received
  - (SELECT coalesce(sum(quantity), 0) FROM reservations WHERE sku = products.sku);
COMMIT;
