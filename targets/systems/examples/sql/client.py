"""`client.py IP PORT` passes Tribunal's transactions to serve.py. Further arguments are statements to execute instead."""

import json
import select
import socket
import sys
from typing import Any

ip, port, *statements = sys.argv[1:]
connection: socket.socket | None = None


def call(request: object) -> Any:
    global connection
    outcome = "fail"
    try:
        # An idle connection is readable only if the server has closed it.
        if not connection or select.select([connection], [], [], 0)[0]:
            connection = socket.create_connection((ip, int(port)), timeout=0.9)
        outcome = "info"
        connection.sendall(json.dumps(request).encode() + b"\n")
        return json.loads(connection.makefile().readline())
    except (OSError, ValueError) as error:
        connection = None
        return {"type": outcome, "error": str(error)}


if statements:
    sys.exit(any(call(statement)["type"] != "ok" for statement in statements))

for operation in map(json.loads, sys.stdin):
    result = call(operation["value"]) if operation["f"] == "txn" else {"type": "ok"}
    print(json.dumps({"id": operation["id"], **result}), flush=True)
