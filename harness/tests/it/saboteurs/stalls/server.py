"""Serves the store over HTTP. It avoids `http.server`, whose import would take most of a test's time.

    server.py IP NODE SHARED
"""

import _thread
import socket
import sys

from store import Hangs, Refused, Store

ADDRESS, NODE, SHARED = sys.argv[1:]
STORE = Store(NODE, SHARED)


def answer(method: str, path: str) -> tuple[int, str]:
    if path == "/leader":
        return (200 if STORE.is_serving else 503), ""
    key, *value = path.split("/")[2:]
    try:
        if method == "GET":
            number = STORE.read(key)
            return (404, "") if number is None else (200, f'{{"number": {number}}}')
        STORE.update(key, int(value[0]), adds=method == "POST")
        return 200, "true"
    except Refused as refusal:
        return refusal.args[0], ""


def serve(connection: socket.socket) -> None:
    with connection:
        try:
            # The requests have no bodies, and arrive in one piece.
            while request := connection.recv(4096).decode().split():
                try:
                    status, body = answer(request[0], request[1])
                except Hangs:
                    continue
                connection.sendall(f"HTTP/1.1 {status} -\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        except ConnectionError:
            pass


listener = socket.create_server((ADDRESS, 8000))
while True:
    _thread.start_new_thread(serve, (listener.accept()[0],))
