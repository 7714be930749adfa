"""Prints each znode that one server of ZooKeeper has, with its version, its last transaction and a checksum of its data: IP PORT."""

import socket
import struct
import sys
import zlib

GET_DATA, GET_CHILDREN, CLOSE = 4, 8, -11
SESSION_MS = 10_000

connection = socket.create_connection((sys.argv[1], int(sys.argv[2])), timeout=10)
responses = connection.makefile("rb")


def sized(data: bytes) -> bytes:
    return struct.pack(">i", len(data)) + data


def split_sized(data: bytes) -> tuple[bytes, bytes]:
    """Returns the first field and the rest. A field without data has the length -1."""
    end = 4 + max(struct.unpack_from(">i", data)[0], 0)
    return data[4:end], data[end:]


def exchange(message: bytes) -> bytes:
    connection.sendall(sized(message))
    length = responses.read(4)
    if not length:
        sys.exit("the server has closed the connection")
    return responses.read(int.from_bytes(length, "big"))


def read(request: int, path: bytes) -> bytes:
    response = exchange(struct.pack(">ii", 1, request) + sized(path) + bytes(1))
    error = struct.unpack_from(">iqi", response)[2]
    if error:
        sys.exit(f"the server has reported ZooKeeper's error {error} for {path.decode()}")
    return response[16:]


def children(path: bytes) -> list[bytes]:
    names, rest = [], read(GET_CHILDREN, path)[4:]
    while rest:
        name, rest = split_sized(rest)
        names.append(path.rstrip(b"/") + b"/" + name)
    return sorted(names)


def show(path: bytes) -> None:
    data, stat = split_sized(read(GET_DATA, path))
    _, changed, _, _, version, _, _, _, _, child_count, _ = struct.unpack(">4q3iq2iq", stat)
    print(path.decode(), f"version {version}, zxid {changed:#x}, checksum {zlib.crc32(data):08x}")
    for child in children(path) if child_count else []:
        show(child)


exchange(struct.pack(">iqiq", 0, 0, SESSION_MS, 0) + sized(bytes(16)))
for top in children(b"/"):
    # That is the server's own configuration.
    if top != b"/zookeeper":
        show(top)
exchange(struct.pack(">ii", 1, CLOSE))
