"""Writes a number and reads it back. Like a user, it tries each node for a minute."""

import os
import socket
import sys
import time


def call(request: str) -> str:
    deadline = time.time() + 60
    while time.time() < deadline:
        for host in os.environ["TRIBUNAL_HOSTS_N"].split(","):
            try:
                with socket.create_connection((host, 8000), timeout=10) as connection:
                    connection.sendall(f"{request} HTTP/1.1\r\n\r\n".encode())
                    response = connection.recv(4096).decode()
            except OSError:
                continue
            if response.startswith("HTTP/1.1 200"):
                return response
        time.sleep(3)
    sys.exit(f"no node has served {request}")


call("PUT /numbers/mine/3")
assert call("GET /numbers/mine").endswith('{"number": 3}')
time.sleep(1)
