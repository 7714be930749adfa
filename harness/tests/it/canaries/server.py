"""Registers that are never synced, in a server that repeats each canary that it can get hold of.

It also prints each canary backwards, which no masking finds. That proves that the canary has arrived.
"""

import _thread
import binascii
import json
import os
import re
import socket
import sys
from urllib.parse import quote, unquote

CANARY = re.compile(r"[0-9a-f]{8}kq(?:&ö|%2F)?")
IP, DATA, PEER = sys.argv[1:4]
seen = []
registers = {}
writes = 0
lock = _thread.allocate_lock()


def canary_of(source):
    return f"{binascii.crc32(source.encode()):08x}kq"


def append(name, text):
    with open(f"{DATA}/{name}", "a", encoding="utf-8") as file:
        file.write(text + "\n")


def repeat(text):
    """Writes a text with new canaries to the log and to the disk, and each of them in several encodings."""
    lines = []
    for canary in CANARY.findall(text):
        if canary not in seen:
            seen.append(canary)
            plain = unquote(canary)
            basic = binascii.b2a_base64(f"ann:{plain}".encode(), newline=False).decode()
            lines.append(f"arrived:{canary[9::-1]} {plain} {quote(plain)} {json.dumps(plain)} {basic}")
    if lines:
        print(text, *lines, sep="\n", flush=True)
        if "panicking" in sys.argv and canary_of("login_token") in text:
            print("panic: refused", text, flush=True)
        append("seen", "\n".join([text, *lines]))


def answer(method, path, body):
    global writes
    if path == "/login":
        return 200, json.dumps({"token": canary_of("login_token")})
    if path.startswith("/forward"):
        try:
            with socket.create_connection((PEER, 7000), timeout=4) as peer:
                peer.sendall(f"GET /peer?of={quote(seen[-1])} HTTP/1.1\r\nHost: peer\r\n\r\n".encode())
                return 200, peer.recv(1000).decode()[:12] or "nothing"
        except OSError:
            return 200, "nothing"
    if path.endswith("/session"):
        return 200, json.dumps({"seen": seen})
    if method == "GET":
        return (200, registers[path]) if path in registers else (404, "none")
    writes += 1
    if writes % 4 == 0 and not path.startswith("/notes"):
        first = writes % len(seen)
        return 500, " ".join(seen[first:] + seen[:first])
    append("journal", json.dumps([path, body]))
    registers[path] = body
    return 200, "OK"


def serve(connection):
    with connection, connection.makefile("rb") as stream:
        while first := stream.readline().decode():
            headers = {}
            while line := stream.readline().decode().strip():
                name, value = line.split(":", 1)
                headers[name.lower()] = value.strip()
            body = stream.read(int(headers.get("content-length", 0))).decode()
            with lock:
                for text in [unquote(first), *headers.values()]:
                    repeat(text)
                status, text = answer(*first.split()[:2], body)
            head = f"HTTP/1.1 {status} -\r\nContent-Length: {len(text.encode())}\r\n"
            if "/login" in first:
                head += f"Set-Cookie: session={canary_of('login_cookie')}\r\n"
            connection.sendall(f"{head}\r\n{text}".encode())


for word in [*sys.argv[4:], *os.environ.values()]:
    repeat(word)
for word in sys.argv[4:]:
    if os.path.isfile(word):
        with open(word, encoding="utf-8") as named:
            repeat(named.read())
if "broken" in sys.argv:
    sys.exit("cannot log in with " + " ".join(seen))

if os.path.exists(DATA + "/journal"):
    with open(DATA + "/journal", encoding="utf-8") as journal:
        registers.update(json.loads(line) for line in journal if line.endswith("]\n") and "\0" not in line)
listener = socket.create_server((IP, 7000))
while True:
    _thread.start_new_thread(serve, (listener.accept()[0],))
