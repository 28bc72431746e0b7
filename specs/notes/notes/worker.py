"""Counts the words of new notes."""

import signal
import sys
import time

from . import VERSION
from .database import connection


def count_words() -> None:
    database = connection()
    with database.transaction():
        uncounted = "SELECT id, text FROM notes WHERE words IS NULL FOR UPDATE SKIP LOCKED"
        for note in database.execute(uncounted):
            database.execute(
                "UPDATE notes SET words = %s, worker_version = %s WHERE id = %s",
                [len(note["text"].split()), VERSION, note["id"]],
            )


def main() -> None:
    # Process 1 of a container ignores signals that it does not handle.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    print(f"worker {VERSION} has started")
    while True:
        count_words()
        time.sleep(0.5)


if __name__ == "__main__":
    main()
