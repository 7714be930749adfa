"""A WSGI application with one connection to Redis. With RECONNECTS=no, the first error breaks it for ever."""

import os
import socket

connection = None


def count():
    global connection
    if connection is None:
        connection = socket.create_connection(("db", 6379), timeout=2)
    try:
        connection.sendall(b"INCR orders\r\n")
        if not connection.recv(100).startswith(b":"):
            raise ConnectionError
    except OSError:
        if os.environ["RECONNECTS"] == "yes":
            connection = None
        raise


def application(_environment, respond):
    try:
        count()
        respond("200 OK", [])
    except OSError:
        respond("500 Internal Server Error", [])
    return []
