"""A register store that keeps its writes in a file: server.py ADDRESS FILE [HABIT...]"""

import os
import socket
import sys
from pathlib import Path

address, name, *habits = sys.argv[1:]
path = Path(os.path.expandvars(name))
data = Path(os.environ["DATA"])
if "identity" in habits:
    (data / "identity").write_text("one")
if "logs" in habits:
    (data.parent / "server.pid").write_text(str(os.getpid()))

values = dict(line.split() for line in path.read_text().splitlines()) if path.exists() else {}
log = None if "reopens" in habits else path.open("a")


def store(key, value):
    values[key] = value
    if log is None:
        draft = path.with_suffix(".new")
        draft.write_text("".join(f"{key} {value}\n" for key, value in values.items()))
        draft.rename(path)
        return
    print(key, value, file=log, flush=True)
    if "syncs" in habits:
        os.fsync(log)


server = socket.create_server((address, 7000))
while True:
    with server.accept()[0] as peer:
        words = peer.recv(4096).decode().split()
        if not words:
            continue
        if "logs" in habits:
            with (data.parent / "access.txt").open("a+") as access:
                print(*words[:2], file=access)
        key, *value = words[1].split("/")[1:]
        if value:
            store(key, value[0])
        body = values.get(key, "null")
        peer.sendall(f"HTTP/1.0 200 OK\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
