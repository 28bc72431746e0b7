"""A shared list of notes, whose words a worker counts."""

VERSION = 1
PORT = 8000
