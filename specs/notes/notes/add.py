"""Adds a note from the command line, and prints its id."""

import argparse

from .database import connection


def add_note(text: str) -> int:
    [note] = connection().execute("INSERT INTO notes (text) VALUES (%s) RETURNING id", [text])
    return int(note["id"])


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("text")
    print(add_note(parser.parse_args().text))
