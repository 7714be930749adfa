"""The services `api` and `pay` of shop.yaml."""

import os
import socket
import ssl
import sys
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import urlopen

import grpc
import psycopg

BUG = os.environ["BUG"]
series, receipts, lock = uuid.uuid4(), 0, nullcontext() if BUG == "race" else threading.Lock()


def rows(statement, *values):
    with psycopg.connect("host=db dbname=postgres connect_timeout=2", autocommit=True) as connection:
        return connection.execute(statement, values).rowcount


def redis(*words):
    with socket.create_connection(("queue", 6379), 2) as connection:
        connection.sendall((f"*{len(words)}\r\n" + "".join(f"${len(it)}\r\n{it}\r\n" for it in words)).encode())
        reply = connection.recv(99).decode()
    if not reply.endswith("\r\n") or reply[0] == "-":
        raise OSError(reply)
    return reply.split()[-1].lstrip(":")


def label(number):
    return f"{series}-{number}"


def receipt():
    global receipts
    with lock:
        text = label(receipts)
        receipts += 1
    return text


def buy(order):
    price, fee = (f"{order}/{way}-{uuid.uuid4() if way == BUG else order}" for way in ["grpc", "https"])
    channel.unary_unary("/shop.Pay/Charge")(price.encode(), timeout=2)
    urlopen(f"https://pay:8000/charge/{fee}", b"", 2, context=tls).read()
    if rows("INSERT INTO orders VALUES (%s) ON CONFLICT DO NOTHING", order) or BUG != "job":
        redis("SADD", "jobs", order)
    with suppress(OSError) if BUG == "cache" else nullcontext():
        redis("SET", order, "1")
    return receipt()


def charge(order, key):
    rows("INSERT INTO charges VALUES (%s, %s) ON CONFLICT DO NOTHING", order, key)
    return b""


def paid(order):
    if (found := redis("GET", order)) == "$-1":
        redis("SETNX", order, found := str(rows("SELECT FROM orders WHERE id = %s", order)))
    return found


def state(order):
    charges = rows("SELECT FROM charges WHERE id = %s", order)
    return f"charges={charges} jobs={redis('SISMEMBER', 'jobs', order)} paid={paid(order)}"


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        _, name, *arguments = self.path.split("/")
        body = str({"buy": buy, "charge": charge, "paid": paid, "state": state}[name](*arguments))
        self.wfile.write(f"HTTP/1.0 200 OK\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())


tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if sys.argv[1] == "pay" else ssl.PROTOCOL_TLS_CLIENT)
tls.set_alpn_protocols(["http/1.1"])
if sys.argv[1] == "pay":
    method = grpc.unary_unary_rpc_method_handler(lambda text, _: charge(*text.decode().split("/")))
    calls = grpc.server(ThreadPoolExecutor(4), [grpc.method_handlers_generic_handler("shop.Pay", {"Charge": method})])
    calls.add_insecure_port("0.0.0.0:9000")
    calls.start()
    server = ThreadingHTTPServer(("", 8000), Handler)
    tls.load_cert_chain("pay.pem")
    server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
else:
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    channel = grpc.insecure_channel("pay:9000", [("grpc.max_reconnect_backoff_ms", 1000)])
    server = ThreadingHTTPServer(("", 8000), Handler)
server.serve_forever()
