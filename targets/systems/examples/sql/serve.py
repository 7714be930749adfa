"""`serve.py ENGINE IP PORT DIRECTORY WRITE PADDING STATEMENT...` serves an embedded SQL database, with a thread and a connection for each client."""

import contextlib
import importlib
import json
import socketserver
import sys
from typing import Any

engine, ip, port, directory, write, padding, *setup = sys.argv[1:]
library = importlib.import_module(engine.partition("-")[0])

# The ways to append ?2 to the list of the key ?1, with the padding ?3.
WRITES = {
    "upsert": ["INSERT INTO lists VALUES (?1, ?2, ?3) ON CONFLICT (id) DO UPDATE SET items = lists.items || ?2"],
    "update": [
        "UPDATE lists SET items = items || ?2, padding = ?3 WHERE id = ?1",
        "INSERT INTO lists SELECT ?1, ?2, ?3 FROM (SELECT count(*) AS found FROM lists WHERE id = ?1) WHERE found = 0",
    ],
    "replace": ["DELETE FROM lists WHERE id = ?1", "INSERT INTO lists VALUES (?1, ?2, ?3)"],
}


def query(cursor: Any, sql: str) -> Any:
    return cursor.execute(sql).fetchall()


def connect() -> Any:
    if engine == "duckdb":
        return library.connect(f"{directory}/db", config={"checkpoint_threshold": "200KB", "autoinstall_known_extensions": False})
    cursor = library.connect(f"{directory}/db", isolation_level=None).cursor()
    query(cursor, "PRAGMA synchronous = FULL")
    return cursor


def read(cursor: Any, key: int) -> str:
    """A key with two rows shows as a list with the items of both."""
    return "".join(row[0] for row in query(cursor, f"SELECT items FROM lists WHERE id = {key}"))


def transact(cursor: Any, steps: list[list[Any]]) -> dict[str, Any]:
    outcome = "fail"
    try:
        query(cursor, "BEGIN CONCURRENT" if engine == "turso-mvcc" else "BEGIN")
        for step in steps:
            kind, key, item = step
            if kind == "r":
                step[2] = [int(item) for item in read(cursor, key).split()]
                continue
            items = f"'{read(cursor, key) if write == 'replace' else ''} {item}'"
            for sql in WRITES[write]:
                query(cursor, sql.replace("?1", str(key)).replace("?2", items).replace("?3", repr(str(item).zfill(int(padding)))))

        outcome = "info"
        query(cursor, "COMMIT")
        return {"type": "ok", "value": steps}
    except library.Error as error:
        print(error, flush=True)
        with contextlib.suppress(library.Error):
            query(cursor, "ROLLBACK")
        return {"type": outcome, "error": str(error)}


class Session(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        cursor = connect()
        for request in map(json.loads, self.rfile):
            if isinstance(request, str):
                print(request, query(cursor, request), flush=True)
                result = {"type": "ok"}
            else:
                result = transact(cursor, request)
            self.wfile.write(json.dumps(result).encode() + b"\n")


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 64


# This connection keeps the database open.
first = connect()
if engine == "turso-mvcc":
    query(first, "PRAGMA journal_mode = mvcc")
for statement in setup:
    query(first, statement)
query(first, "CREATE TABLE IF NOT EXISTS lists (id BIGINT PRIMARY KEY, items TEXT, padding TEXT)")
print("ready", flush=True)
Server((ip, int(port)), Session).serve_forever()
