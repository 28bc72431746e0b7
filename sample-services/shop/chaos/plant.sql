-- A fault for the audit to find: released stock does not go back on the shelf.
-- A run that was killed may have left it behind.
CREATE OR REPLACE FUNCTION planted_fault() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN OLD; END';
CREATE OR REPLACE TRIGGER planted_fault BEFORE UPDATE ON products
  FOR EACH ROW WHEN (NEW.available > OLD.available) EXECUTE FUNCTION planted_fault();
