"""A test suite that prints its arguments, and sends them to the server at the address in the first one."""

import os
import socket
import sys

print(*sys.argv, flush=True)
for word in sys.argv[2:]:
    with socket.create_connection((os.environ[sys.argv[1]], 7000), timeout=5) as server:
        server.sendall(f"GET /forward HTTP/1.1\r\nHost: server\r\nArgument: {word}\r\n\r\n".encode())
        answer = server.recv(1000)
        if not answer or answer.endswith(b"nothing"):
            sys.exit(f"no answer to {word}")
