"""Passes each request on to a store, and repeats it every 4 s until the store has served it.

    forwarder.py IP STORE
"""

import socket
import sys
import time

ADDRESS, STORE = sys.argv[1:]


def forward(request: bytes) -> bytes:
    with socket.create_connection((STORE, 8000)) as connection:
        connection.sendall(request)
        return connection.recv(4096)


listener = socket.create_server((ADDRESS, 8000))
while True:
    with listener.accept()[0] as client:
        if request := client.recv(4096):
            while not (response := forward(request)).startswith(b"HTTP/1.1 200"):
                time.sleep(4)
            client.sendall(response)
