"""The services `api` and `pay` of shop.yaml."""

import os
import socket
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import urlopen

import psycopg

BUG = os.environ["BUG"]


def rows(statement, *values):
    with psycopg.connect("host=db dbname=postgres connect_timeout=2", autocommit=True) as connection:
        return connection.execute(statement, values).rowcount


def jobs(command, order):
    with socket.create_connection(("queue", 6379), 2) as connection:
        connection.sendall(("*3\r\n" + "".join(f"${len(it)}\r\n{it}\r\n" for it in [command, "jobs", order])).encode())
        return int(connection.recv(99)[1:])


def buy(order):
    urlopen(f"http://pay:8000/charge/{order}/{uuid.uuid4() if BUG == 'retry' else order}", b"", 2).close()
    if rows("INSERT INTO orders VALUES (%s) ON CONFLICT DO NOTHING", order) or BUG != "job":
        jobs("SADD", order)


def charge(order, key):
    rows("INSERT INTO charges VALUES (%s, %s) ON CONFLICT DO NOTHING", order, key)


def state(order):
    return f"charges={rows('SELECT FROM charges WHERE id = %s', order)} jobs={jobs('SISMEMBER', order)}"


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        _, name, *arguments = self.path.split("/")
        body = str({"buy": buy, "charge": charge, "state": state}[name](*arguments))
        self.wfile.write(f"HTTP/1.0 200 OK\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())


ThreadingHTTPServer(("", 8000), Handler).serve_forever()
