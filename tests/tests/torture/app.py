"""A web app that stores numbers in SQLite, its worker, and a site without data.

POST /N queues a number, which the worker moves to another table. GET /rows lists both tables, and
GET / gives the version. GET /status/N answers with that status. BEHAVIOUR makes a bad release:
`errors`, `hang`, `truncate`, `crash` or `late-crash`.
"""

import os
import sqlite3
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

ROLE = sys.argv[1]
BEHAVIOUR = os.environ.get("BEHAVIOUR")

lock = threading.Lock()
db = sqlite3.connect(":memory:" if ROLE == "site" else "/data/app.db", 30, check_same_thread=False)
db.executescript(
    """PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;
    CREATE TABLE IF NOT EXISTS queue (id); CREATE TABLE IF NOT EXISTS done (id)"""
)


class Handler(BaseHTTPRequestHandler):
    def answer(self, text: str) -> None:
        if BEHAVIOUR == "hang":
            time.sleep(60)
        self.send_response(500 if BEHAVIOUR == "errors" else 200)
        self.send_header("Content-Length", str(len(text) + (BEHAVIOUR == "truncate")))
        self.end_headers()
        self.wfile.write(text.encode())

    def do_GET(self) -> None:
        if self.path.startswith("/status/"):
            return self.send_error(int(self.path.removeprefix("/status/")))
        if self.path != "/rows":
            return self.answer(os.environ.get("VERSION", ""))
        with lock:
            rows = db.execute("SELECT id FROM queue UNION SELECT id FROM done").fetchall()
        self.answer(" ".join(str(id) for (id,) in rows))

    def do_POST(self) -> None:
        with lock, db:
            db.execute("INSERT INTO queue VALUES (?)", [int(self.path[1:])])
        self.answer("")

    def log_message(self, format: str, *arguments: object) -> None:
        pass


if BEHAVIOUR == "crash":
    sys.exit("this release cannot start")
if BEHAVIOUR == "late-crash":
    threading.Timer(2, os._exit, [1]).start()
while ROLE == "worker":
    with db:
        db.execute("INSERT INTO done SELECT id FROM queue")
        db.execute("DELETE FROM queue")
    time.sleep(1)
ThreadingHTTPServer(("", 8000), Handler).serve_forever()
