"""A server of registers: server.py IP DATA DESIGN

    sound          It serves each request.
    warms-up       It refuses all requests for 40 s after each start.
    fills-up       It refuses all writes after the third.
    drops-writes   After a restart, it acknowledges writes without storing them.
"""

import os
import socket
import sys
import time

ADDRESS, DATA, DESIGN = sys.argv[1:]
STARTED = time.monotonic()
WAS_RESTARTED = os.path.exists(f"{DATA}/started")
open(f"{DATA}/started", "w").close()
writes: list[str] = []


def answer(path: str) -> tuple[int, str]:
    key, *value = path.split("/")[1:]
    if DESIGN == "warms-up" and time.monotonic() < STARTED + 40:
        return 503, ""
    if not value:
        if not os.path.exists(f"{DATA}/{key}"):
            return 404, ""
        with open(f"{DATA}/{key}") as file:
            return 200, file.read()

    writes.append(key)
    if DESIGN == "fills-up" and len(writes) > 3:
        return 503, ""
    if not (DESIGN == "drops-writes" and WAS_RESTARTED):
        with open(f"{DATA}/new", "w") as file:
            file.write(value[0])
        os.rename(f"{DATA}/new", f"{DATA}/{key}")
    return 200, "true"


listener = socket.create_server((ADDRESS, 8000))
while True:
    with listener.accept()[0] as connection:
        if request := connection.recv(4096).decode().split():
            status, body = answer(request[1])
            head = f"HTTP/1.1 {status} -\r\nConnection: close\r\nContent-Length: {len(body)}"
            connection.sendall(f"{head}\r\n\r\n{body}".encode())
