"""A shop that sells seats: shop.py migrate MENDED DB, or shop.py serve MENDED DB CACHE IP.

It has two bugs unless MENDED is true. Only a lease in Redis keeps two buyers apart, and a lease can expire during a purchase.
An order is shipped and marked in two commits, and the shop can stop between them.
"""

import socket
import struct
import sys
import threading
import time
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

MENDED = sys.argv[2].lower() == "true"


class Database:
    """A connection to PostgreSQL, so that the example needs no library."""

    def __init__(self) -> None:
        self.socket = socket.create_connection((sys.argv[3], 5432), timeout=3)
        self.input = self.socket.makefile("rb")
        # Without the timeout, a shop that was cut off would keep its locks for ever.
        login = b"user\0postgres\0idle_in_transaction_session_timeout\0" + b"2s\0\0"
        self.socket.sendall(struct.pack("!ii", 8 + len(login), 3 << 16) + login)
        self.rows()

    def query(self, sql: str) -> list[str]:
        """Executes statements, and returns the rows of their only column."""
        self.socket.sendall(b"Q" + struct.pack("!i", 5 + len(sql)) + sql.encode() + b"\0")
        return self.rows()

    def rows(self) -> list[str]:
        rows: list[str] = []
        while len(head := self.input.read(5)) == 5:
            body = self.input.read(struct.unpack("!i", head[1:])[0] - 4)
            if head[:1] == b"E":
                raise OSError(body.replace(b"\0", b" ").decode())
            if head[:1] == b"D":
                rows.append(body[6:].decode())
            if head[:1] == b"Z":
                return rows
        raise OSError("the database closed the connection")

    def close(self) -> None:
        self.input.close()
        self.socket.close()


def lease(seat: int) -> bool:
    with socket.create_connection((sys.argv[4], 6379), timeout=1) as cache:
        cache.sendall(f"SET seat:{seat} 1 NX PX 500\r\n".encode())
        return cache.recv(99).startswith(b"+OK")


class Shop(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    database: Database | None = None

    def buy(self, seat: int, order: int) -> bool:
        self.database = self.database or Database()
        if not lease(seat) or self.database.query(f"SELECT id FROM orders WHERE seat = {seat}"):
            return False
        time.sleep(0.1)  # The payment provider.
        return bool(self.database.query(f"INSERT INTO orders VALUES ({order}, {seat}) ON CONFLICT DO NOTHING RETURNING id"))

    def do_POST(self) -> None:
        seat, order = map(int, self.path.split("/")[2:])
        try:
            status = 200 if self.buy(seat, order) else 409
        except OSError:
            status, self.database = 500, None
        self.send_response(status)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, format: str, *args: object) -> None:
        pass


def ship(orders: Database, carrier: Database) -> None:
    while True:
        for order in orders.query("BEGIN; SELECT id FROM orders WHERE NOT shipped LIMIT 20 FOR UPDATE SKIP LOCKED"):
            carrier.query(f"INSERT INTO shipments VALUES ({order})")
            time.sleep(0.02)  # The carrier.
            orders.query(f"UPDATE orders SET shipped = true WHERE id = {order}")
        orders.query("COMMIT")
        time.sleep(0.1)


def keep_shipping() -> None:
    while True:
        try:
            with closing(Database()) as orders, closing(Database()) as other:
                ship(orders, orders if MENDED else other)
        except OSError as error:
            print("shipping:", error, flush=True)
            time.sleep(0.2)


if sys.argv[1] == "migrate":
    Database().query(
        f"CREATE TABLE orders (id bigint PRIMARY KEY, seat bigint {'UNIQUE' * MENDED}, shipped bool DEFAULT false);"
        "CREATE TABLE shipments (id bigint)"
    )
else:
    threading.Thread(target=keep_shipping, daemon=True).start()
    ThreadingHTTPServer.request_queue_size = 128
    ThreadingHTTPServer((sys.argv[5], 8080), Shop).serve_forever()
