"""One connection for the process, to the server that the PG* variables name."""

import threading

import psycopg
from psycopg.rows import DictRow, dict_row

_lock = threading.Lock()
_connection: psycopg.Connection[DictRow] | None = None


def connection() -> psycopg.Connection[DictRow]:
    """Connects at the first call, and after the connection has broken."""
    global _connection
    with _lock:
        if _connection is None or _connection.closed:
            _connection = psycopg.connect(autocommit=True, row_factory=dict_row, connect_timeout=10)
        return _connection
