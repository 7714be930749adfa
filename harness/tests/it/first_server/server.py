"""Registers over HTTP: server.py IP [HABIT]. A habit is something that real servers do, and that must not mislead a user."""

import os
import socket
import sys
import time
from http.server import BaseHTTPRequestHandler, HTTPServer

ip, habit = sys.argv[1], sys.argv[2:]
values: dict[str, str] = {}
requests: list[float] = []


class Registers(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        requests.append(time.monotonic())
        if habit == ["colours"] and len(requests) > 5:
            print("\x1b[1;31mFATAL\x1b(B\x1b[m \x1b[2mwal\x1b[0m: torn record\n\x1b[0m", flush=True)
            os._exit(3)
        if habit[:1] == ["elects"] and requests[-1] < requests[0] + float(habit[1]):
            return self.reply(503)
        if habit[:1] == ["follows"] and habit[1] != habit[2]:
            return self.reply(500, "not the leader")

        _, key, *value = self.path.split("/")
        if len(value) == 2 and values.get(key) != value.pop(0):
            # This server turns the request away, and does not say whether the value was another one.
            return self.reply(500 if habit == ["hides-mismatches"] else 409)
        if value:
            values[key] = value[0]
            return self.reply(200)
        self.reply(200 if key in values else 404, values.get(key, ""))

    do_PUT = do_GET

    def reply(self, status: int, body: str = "") -> None:
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())


if habit[:1] == ["resolves"]:
    for name in habit[1:]:
        print(name, "is", socket.gethostbyaddr(socket.gethostbyname(name))[0], flush=True)
if habit == ["needs-tables"] and not os.path.exists("tables"):
    sys.exit("there are no tables")
HTTPServer((ip, 7000), Registers).serve_forever()
