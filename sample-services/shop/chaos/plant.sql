-- A fault for the audit to find: released stock does not go back on the shelf.
CREATE FUNCTION planted_fault() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN OLD; END';
CREATE TRIGGER planted_fault BEFORE UPDATE ON products
  FOR EACH ROW WHEN (NEW.available > OLD.available) EXECUTE FUNCTION planted_fault();
