"""A store of registers that sends each write to the other node, which ignores it."""

import os
import socket
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

own, peer = sys.argv[1:]
registers = {}
outbox = socket.socket(type=socket.SOCK_DGRAM)


class Handler(BaseHTTPRequestHandler):
    def answer(self, status, text):
        self.send_response(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())

    def do_GET(self):
        self.answer(200 if self.path in registers else 404, registers.get(self.path, ""))

    def do_PUT(self):
        key, value = self.path.rsplit("/", 1)
        registers[key] = value
        outbox.sendto(f"<script>{os.environ['PEER_PASSWORD']} {value}".encode(), (peer, 8001))
        self.answer(200, "")


HTTPServer((own, 8000), Handler).serve_forever()
