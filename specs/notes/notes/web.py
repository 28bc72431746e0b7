"""Serves the page, the notes as JSON, and a stream of server-sent events."""

import html
import json
import os
import signal
import threading
import tomllib
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer
from string import Template

import psycopg

from . import PORT, VERSION
from .add import add_note
from .database import connection

CONFIG = Path("/etc/notes")
SITE = tomllib.loads((CONFIG / "site.toml").read_text())
BANNER = os.environ["BANNER"]
PAGE = Template((CONFIG / "templates/index.html").read_text()).substitute(
    title=html.escape(SITE["title"]), banner=html.escape(BANNER)
)
MAX_BODY = 4096

stopping = threading.Event()


def latest_notes() -> str:
    query = "SELECT id, text, words FROM notes ORDER BY id DESC LIMIT %s"
    notes = connection().execute(query, [SITE["page_size"]]).fetchall()
    site = {"version": VERSION, "title": SITE["title"], "banner": BANNER}
    return json.dumps({**site, "notes": notes})


class Handler(BaseHTTPRequestHandler):
    timeout = 5

    def handle(self) -> None:
        try:
            super().handle()
        except ConnectionError:
            pass  # The client has left.
        except psycopg.Error as error:
            self.log_error("%s", error)
            self.send_error(500)

    def do_GET(self) -> None:
        match self.path.partition("?")[0]:
            case "/":
                self.respond(200, "text/html", PAGE)
            case "/health":
                self.respond(200, "text/plain", "ok")
            case "/notes":
                self.respond(200, "application/json", latest_notes())
            case "/events":
                self.stream()
            case _:
                self.send_error(404)

    def do_POST(self) -> None:
        if self.path != "/notes":
            return self.send_error(404)
        try:
            length = int(self.headers["Content-Length"])
            if not 0 <= length <= MAX_BODY:
                return self.send_error(413)
            text = str(json.loads(self.rfile.read(length))["text"])
        except (KeyError, TypeError, ValueError):
            return self.send_error(400, explain='Expected {"text": "..."}')
        self.respond(201, "application/json", json.dumps({"id": add_note(text)}))

    def respond(self, status: int, content_type: str, text: str) -> None:
        body = f"{text}\n".encode()
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def stream(self) -> None:
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream")
        self.end_headers()
        while not stopping.is_set():
            self.wfile.write(f"data: {latest_notes()}\n\n".encode())
            stopping.wait(1)

    def log_request(self, code: int | str = "-", size: int | str = "-") -> None:
        """Only errors are logged."""


class Server(ThreadingTCPServer):
    allow_reuse_address = True
    request_queue_size = 128
    timeout = 0.1


def main() -> None:
    # Process 1 of a container ignores signals that it does not handle.
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    # Closing the server waits for the requests that have begun.
    with Server(("", PORT), Handler) as server:
        print(f"web {VERSION} listens on port {PORT}")
        while not stopping.is_set():
            server.handle_request()


if __name__ == "__main__":
    main()
