"""`serve.py STORE IP:PORT DIRECTORY PADDING` serves an embedded store, with the settings under which it promises durability."""

import json
import os
import sqlite3
import sys
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from itertools import takewhile
from typing import Any

name, address, directory, padding = sys.argv[1:]


class Sqlite:
    def __init__(self) -> None:
        self.database = sqlite3.connect(f"{directory}/db", isolation_level=None)
        self.database.executescript(f"""
            PRAGMA synchronous = EXTRA; PRAGMA journal_mode = {name.removeprefix("sqlite-")}; PRAGMA wal_autocheckpoint = 20;
            CREATE TABLE IF NOT EXISTS entries (key BLOB PRIMARY KEY, value BLOB)""")

    def put(self, key: bytes, value: bytes) -> None:
        self.database.execute("REPLACE INTO entries VALUES (?, ?)", (key, value))

    def scan(self, start: bytes) -> Iterator[Any]:
        yield from self.database.execute("SELECT * FROM entries WHERE key >= ? ORDER BY key", (start,))


class Lmdb:
    def __init__(self) -> None:
        import lmdb

        self.environment = lmdb.open(directory, map_size=1 << 30)

    def put(self, key: bytes, value: bytes) -> None:
        with self.environment.begin(write=True) as transaction:
            transaction.put(key, value)

    def scan(self, start: bytes) -> Iterator[Any]:
        with self.environment.begin() as transaction:
            cursor = transaction.cursor()
            if cursor.set_range(start):
                yield from cursor


class Rocksdb:
    def __init__(self) -> None:
        import rocksdict

        options, self.durably = rocksdict.Options(raw_mode=True), rocksdict.WriteOptions()
        options.set_write_buffer_size(64 << 10)
        self.durably.sync = True
        self.database = rocksdict.Rdict(directory, options)

    def put(self, key: bytes, value: bytes) -> None:
        self.database.put(key, value, self.durably)

    def scan(self, start: bytes) -> Iterator[Any]:
        yield from self.database.items(from_key=start)


class Handler(BaseHTTPRequestHandler):
    def do_PUT(self) -> None:
        store.put(self.path.encode(), self.rfile.read(int(self.headers["Content-Length"])))
        self.reply(200)

    def do_POST(self) -> None:
        store.put(self.path.encode(), filling(self.path.encode()))
        self.reply(200)

    def do_GET(self) -> None:
        path = self.path.encode()
        if path.endswith(b"/"):
            entries = takewhile(lambda entry: entry[0].startswith(path), store.scan(path))
            # An element with a damaged filling counts as lost.
            self.reply(200, json.dumps([int(key[len(path) :]) for key, value in entries if value == filling(key)]).encode())
        else:
            key, value = next(store.scan(path), (None, b""))
            self.reply(200, value) if key == path else self.reply(404)

    def reply(self, status: int, body: bytes = b"") -> None:
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def filling(key: bytes) -> bytes:
    return key * (int(padding) // len(key) + 1)


os.makedirs(directory, exist_ok=True)
store: Any = {"sqlite": Sqlite, "lmdb": Lmdb, "rocksdb": Rocksdb}[name.split("-")[0]]()
ip, port = address.split(":")
HTTPServer.request_queue_size = 64
HTTPServer((ip, int(port)), Handler).serve_forever()
