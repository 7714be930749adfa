"""`client.py IP PORT NAMED_ROWS LOGGED_READS FOLLOWERS_WRITE` is a client of OVSDB. A register is one row with its key, and a set is all such rows."""

import json
import random
import socket
import sys
import uuid
from typing import Any

ip, port = sys.argv[1], int(sys.argv[2])
names_rows, logs_reads, followers_write = (word == "True" for word in sys.argv[3:])


def transact(connection: socket.socket, database: str, *operations: Any) -> Any:
    """Sends one transaction, once, and returns the results of its operations."""
    connection.sendall(json.dumps({"id": 0, "method": "transact", "params": [database, *operations]}).encode())
    text = ""
    while True:
        try:
            message, end = json.JSONDecoder().raw_decode(text)
        except ValueError:
            if not (received := connection.recv(1 << 20)):
                raise OSError("the server has closed the connection") from None
            text += received.decode()
            continue

        text = text[end:]
        if message.get("method") == "echo":
            connection.sendall(json.dumps({"id": message["id"], "result": message["params"], "error": None}).encode())
        elif message.get("error") or any("error" in (result or {}) for result in message["result"]):
            raise OSError(json.dumps(message)[:200])
        else:
            return message["result"]


def rows(op: str, key: int) -> dict[str, Any]:
    return {"op": op, "table": "rows", "where": [["key", "==", key]]}


def insert(key: int, value: int) -> dict[str, Any]:
    return {"op": "insert", "table": "rows", "row": {"key": key, "value": value}} | ({"uuid": str(uuid.uuid4())} if names_rows else {})


def leads(connection: socket.socket) -> bool:
    status = {"op": "select", "table": "Database", "where": [["name", "==", "db"], ["leader", "==", True]], "columns": ["name"]}
    return bool(transact(connection, "_Server", status)[0]["rows"])


def execute(connection: socket.socket, f: str, key: int, value: int) -> dict[str, Any]:
    # Only the leader promises fresh reads.
    needs_leader = {"read": None if logs_reads else True, "write": False if followers_write else None}.get(f)
    others = [node for node in setup["nodes"] if node != setup["node"]]
    if others and needs_leader not in (None, leads(connection)):
        return {"type": "fail", "redirect": random.choice(others)}

    if f != "read":
        transact(connection, "db", *[rows("delete", key)] * (f == "write"), insert(key, value))
        return {"type": "ok"}

    touch = [rows("delete", -1), insert(-1, random.getrandbits(40))] if logs_reads else []
    found = transact(connection, "db", rows("select", key) | {"columns": ["_uuid", "value"]}, *touch)[0]["rows"]
    values = [row["value"] for row in found]
    return {"type": "ok", "value": values if setup["workload"] == "set" else next(iter(values), None)}


setup = json.loads(input())
print(json.dumps({"id": setup["id"], "type": "ok"}), flush=True)
for operation in map(json.loads, sys.stdin):
    try:
        with socket.create_connection((ip, port)) as server:
            result = execute(server, operation["f"], operation["key"], operation["value"])
    except OSError as error:
        result = {"type": "fail" if operation["f"] == "read" else "info", "error": str(error)}
    print(json.dumps({"id": operation["id"], **result}), flush=True)
