"""A ticket shop: `front` sells seats, and charges accounts at `ledger`. It has the bugs `race`, `charge` and `pool`."""

import http.client
import json
import sys
import threading
import time
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

ROLE, DATA, BUGS = sys.argv[1:4]
LOG = Path(DATA, "log")
LOG.touch()
lock = threading.Lock()
pool = threading.Semaphore(2)
rows = {row["id"]: row for row in map(json.loads, LOG.read_text().splitlines())}


def save(row):
    rows[row["id"]] = row
    with LOG.open("a") as log:
        log.write(json.dumps(row) + "\n")
    return row


def ask_ledger(method, path):
    if not pool.acquire(timeout=1):
        raise OSError("the pool is empty")
    connection = http.client.HTTPConnection("ledger", 8000, timeout=1)
    try:
        connection.request(method, path)
        response = connection.getresponse()
        body = response.read()
    except (OSError, http.client.HTTPException) as error:
        # Bug pool: a refused connection keeps its place in the pool.
        if "pool" not in BUGS or not isinstance(error, ConnectionRefusedError):
            pool.release()
        raise OSError from error
    finally:
        connection.close()
    pool.release()
    if response.status != 200:
        raise OSError(response.status)
    return json.loads(body)


def charge(account):
    key = uuid.uuid4().hex
    for _ in range(3):
        try:
            return ask_ledger("POST", f"/charges/{account}/{key}")
        except OSError:
            # Bug charge: each attempt has a key of its own.
            if "charge" in BUGS:
                key = uuid.uuid4().hex
    raise OSError("no attempt has succeeded")


def book(event):
    if not event["free"]:
        return 409, {"detail": "sold out"}
    time.sleep(0.005)
    save({**event, "free": 0})
    return 201, save({"id": uuid.uuid4().hex, "event": event["id"]})


def answer(method, path):
    if ROLE == "ledger":
        with lock:
            if method == "POST":
                save({"id": path[2], "account": path[1]})
            return 200, {"charges": sum(row["account"] == path[1] for row in rows.values())}
    if path[0] == "accounts":
        return 200, charge(path[1]) if method == "POST" else ask_ledger("GET", f"/charges/{path[1]}")
    # Bug race: a new lock guards nothing.
    with threading.Lock() if "race" in BUGS else lock:
        if path == ["events"]:
            return 201, save({"id": uuid.uuid4().hex, "free": 1})
        if len(path) < 2 or path[1] not in rows:
            return 404, {}
        return (200, rows[path[1]]) if method == "GET" else book(rows[path[1]])


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        try:
            status, value = answer(self.command, self.path.split("/")[1:])
        except OSError:
            status, value = 503, {"detail": "the ledger is down"}
        text = json.dumps(value)
        head = f"HTTP/1.1 {status} -\r\nContent-Type: application/json\r\nContent-Length: {len(text)}"
        self.wfile.write(f"{head}\r\n\r\n{text}".encode())

    do_POST = do_GET


ThreadingHTTPServer(("", 8000), Handler).serve_forever()
