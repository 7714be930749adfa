"""For NATS. `step-down IP` makes the stream elect another leader, and `messages DATA` prints what a node has stored."""

import socket
import struct
import sys
from pathlib import Path

# A record begins with its length, its sequence number, its time and the length of its subject, and ends with a checksum.
HEADER = struct.Struct("<IQQH")
CHECKSUM = 8
HAS_HEADERS = 1 << 31


def print_messages(directory: Path) -> None:
    """Reads the files, because a request might be answered by another replica."""
    for block in sorted(directory.glob("jetstream/*/streams/tribunal/msgs/*.blk"), key=lambda path: int(path.stem)):
        data, at = block.read_bytes(), 0
        while at + HEADER.size <= len(data):
            length, sequence, _, _ = HEADER.unpack_from(data, at)
            length &= ~HAS_HEADERS
            if length < HEADER.size + CHECKSUM:
                break
            # The highest bits mark a message that was erased, and the record of its removal.
            if 0 < sequence < 1 << 62:
                print(sequence, data[at + HEADER.size : at + length - CHECKSUM])
            at += length


def step_down(ip: str) -> None:
    with socket.create_connection((ip, 4222), 3) as connection:
        connection.sendall(b'CONNECT {"verbose":false}\r\nSUB reply 1\r\nPUB $JS.API.STREAM.LEADER.STEPDOWN.tribunal reply 0\r\n\r\n')
        response = next(line for line in connection.makefile() if line.startswith("{"))
    if '"success":true' not in response:
        sys.exit(response)


if sys.argv[1] == "step-down":
    step_down(sys.argv[2])
else:
    print_messages(Path(sys.argv[2]))
