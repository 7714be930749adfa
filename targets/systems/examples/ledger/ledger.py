"""Moves a coin between two accounts in Redis. Usage: ledger.py IP DATABASE BUG."""

import json
import socket
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

IP, DATABASE, BUG = sys.argv[1:]


def execute(*commands: str) -> list[int]:
    """Sends each command after the reply to the one before it. Returns the numbers in the last reply."""
    with socket.create_connection((DATABASE, 6379)) as connection:
        for words in map(str.split, commands):
            connection.sendall((f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)).encode())
            reply = connection.recv(4096).decode()
            if not reply:
                raise ConnectionError
    return [int(line) for line in reply.split() if line.lstrip("-").isdigit()]


def transfer(ledger: str) -> None:
    writes = [f"DECR {ledger}:a", f"INCR {ledger}:b"]
    try:
        execute(*(writes if BUG == "split" else ["MULTI", *writes, "EXEC"]))
    except OSError:
        if BUG != "retry":
            raise
        execute("MULTI", *writes, "EXEC")


class Ledger(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        ledger = self.path.split("/")[1]
        self.reply(200, {"balances": execute(f"MGET {ledger}:a {ledger}:b")})

    def do_POST(self) -> None:
        try:
            transfer(self.path.split("/")[1])
        except OSError:
            self.reply(503, "the database is unreachable")
        else:
            self.reply(200, "done")

    def reply(self, status: int, value: object) -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(value).encode())


ThreadingHTTPServer((IP, 8000), Ledger).serve_forever()
