"""Applies the new files of migrations/ in order, each in a transaction."""

import sys
from pathlib import Path

import psycopg

from .database import connection

MIGRATIONS = Path(__file__).parent.parent / "migrations"


def main() -> None:
    database = connection()
    database.execute("CREATE TABLE IF NOT EXISTS migrations (name text PRIMARY KEY)")
    applied = {row["name"] for row in database.execute("SELECT name FROM migrations")}
    for file in sorted(MIGRATIONS.glob("*.sql")):
        if file.name in applied:
            continue
        print(f"applying {file.name}")
        try:
            with database.transaction():
                database.execute(file.read_bytes())
                database.execute("INSERT INTO migrations VALUES (%s)", [file.name])
        except psycopg.Error as error:
            sys.exit(f"{file.name} failed: {error}")
    print("the schema is up to date")


if __name__ == "__main__":
    main()
