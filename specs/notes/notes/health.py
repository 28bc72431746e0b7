"""The health check: exits with 0 if the web server answers."""

import socket
import sys

from . import PORT

if __name__ == "__main__":
    with socket.create_connection(("127.0.0.1", PORT)) as server:
        server.sendall(b"GET /health HTTP/1.0\r\n\r\n")
        sys.exit(0 if server.makefile("rb").read().startswith(b"HTTP/1.0 200 ") else 1)
