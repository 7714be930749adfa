"""A register server that floods what FLOOD names, in place of the answer to its first read."""

import os
import socket
import sys
import threading
from collections.abc import Iterator
from itertools import chain, repeat

ADDRESS, DATA, FLOOD = sys.argv[1:]
OK = b"HTTP/1.1 200 OK\r\n"
CHUNKED = OK + b"Transfer-Encoding: chunked\r\n\r\n"
values: dict[bytes, bytes] = {}
first_read = threading.Semaphore()


def whole(body: bytes) -> Iterator[bytes]:
    yield OK + b"Content-Length: %d\r\n\r\n%s" % (len(body), body)


def endless(head: bytes, piece: bytes) -> Iterator[bytes]:
    return chain([head], repeat(piece * (65536 // len(piece) + 1)))


def write_for_ever(descriptor: int, piece: bytes) -> Iterator[bytes]:
    while True:
        os.write(descriptor, piece)


FLOODS = {
    "none": lambda: whole(b"null"),
    "log": lambda: write_for_ever(1, b"cannot reach the peer, trying again\n" * 2000),
    "lines": lambda: write_for_ever(2, b"x\n"),
    "disk": lambda: write_for_ever(os.open(DATA + "/wal", os.O_WRONLY | os.O_CREAT), b"x" * 65536),
    "items": lambda: whole(b"[" + b'{"id":1},' * 4200000 + b"1]"),
    "body": lambda: endless(OK + b"\r\n", b"x"),
    "continue": lambda: endless(b"", b"HTTP/1.1 100 Continue\r\n\r\n"),
    "chunks": lambda: endless(CHUNKED, b"1\r\nx\r\n"),
    "resp": lambda: endless(b"*999999999\r\n", b"+" + b"x" * 1000 + b"\r\n"),
    "headers": lambda: endless(OK, b"Via: proxy\r\n"),
    "trailers": lambda: endless(CHUNKED + b"0\r\n", b"Via: proxy\r\n"),
}


def answer(method: bytes, path: bytes) -> Iterator[bytes]:
    key, _, value = path.partition(b"?value=")
    if method == b"PUT":
        values[key] = value
        return whole(b"OK")
    if first_read.acquire(blocking=False):
        return FLOODS[FLOOD]()
    return whole(values.get(key, b"null"))


def serve(connection: socket.socket) -> None:
    try:
        while request := connection.recv(65536):
            for piece in answer(*request.split()[:2]):
                connection.sendall(piece)
    except ConnectionError:
        pass


listener = socket.create_server((ADDRESS, 7000))
while True:
    threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()
