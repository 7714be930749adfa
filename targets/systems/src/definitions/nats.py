"""Prints the messages that a node of NATS has stored in this data directory. A request might be answered by another replica."""

import struct
import sys
from pathlib import Path

# A record begins with its length, its sequence number, its time and the length of its subject, and ends with a checksum.
HEADER = struct.Struct("<IQQH")
CHECKSUM = 8
HAS_HEADERS = 1 << 31

for block in sorted(Path(sys.argv[1]).glob("jetstream/*/streams/tribunal/msgs/*.blk"), key=lambda path: int(path.stem)):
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
