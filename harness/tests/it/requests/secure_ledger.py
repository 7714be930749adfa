"""A ledger that speaks HTTPS, with TLS 1.3 at the port 7443 and TLS 1.2 at 7444, or a front for it: secure_ledger.py ROLE IP LEDGER."""

import http.client
import ssl
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

role, own, ledger = sys.argv[1:]
charged: set[str] = set()


def pay(path: str) -> bool:
    # The certificate is not valid at the date of the simulator.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.set_alpn_protocols(["http/1.1"])
    connection = http.client.HTTPSConnection(ledger, 7443, context=context)
    try:
        for method in ["GET", "POST"]:
            connection.request(method, path)
            connection.getresponse().read()
    except OSError:
        return False
    return True


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def answer(self, is_good: bool) -> None:
        self.wfile.write(f"HTTP/1.1 {200 if is_good else 404} X\r\nContent-Length: 0\r\n\r\n".encode())

    def do_GET(self) -> None:
        self.answer(self.path in charged)

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if role == "front":
            # The bug: a charge is repeated without a key.
            return self.answer(pay(self.path) or pay(self.path))
        print("charged", "again" if self.path in charged else "once", flush=True)
        charged.add(self.path)
        return self.answer(True)


def secure(port: int, version: ssl.TLSVersion) -> ThreadingHTTPServer:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("cert.pem", "key.pem")
    context.maximum_version = version
    server = ThreadingHTTPServer((own, port), Handler)
    server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    return server


if role == "front":
    ThreadingHTTPServer((own, 7000), Handler).serve_forever()
threading.Thread(target=secure(7444, ssl.TLSVersion.TLSv1_2).serve_forever).start()
secure(7443, ssl.TLSVersion.TLSv1_3).serve_forever()
