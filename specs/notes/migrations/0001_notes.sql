CREATE TABLE notes (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    text text NOT NULL,
    -- The worker sets these two.
    words integer,
    worker_version integer
);
CREATE INDEX uncounted_notes ON notes (id) WHERE words IS NULL;
