"""A shop that loses its carts at a restart, and then answers with the status 500."""

import socket
import sys
import traceback
from pathlib import Path

started = Path(sys.argv[1], "started")
carts = {} if started.exists() else {"ann": "book"}
started.touch()

server = socket.create_server(("", 8000))
while True:
    client, _ = server.accept()
    with client:
        if user := client.recv(99).decode():
            try:
                client.sendall(f"200 {carts[user]}".encode())
            except KeyError:
                traceback.print_exc()
                client.sendall(b"500")
