#!/usr/bin/python3
"""A single node for g-set, which keeps its elements in a file. Its argument names a bug."""

import json
import os
import sys
import zlib

bug = sys.argv[1] if len(sys.argv) > 1 else ""
journal = os.open("journal", os.O_RDWR | os.O_CREAT | os.O_APPEND)
os.fsync(os.open(".", os.O_RDONLY))

# Only the last record can be incomplete. Any other damage ends the node.
elements, length = [], 0
with open("journal", "rb") as old:
    records = old.read().split(b"\n")[:-1]
for record in records:
    checksum, _, text = record.partition(b" ")
    if checksum != b"%d" % zlib.crc32(text):
        if record is records[-1]:
            break
        if bug == "skips-damage":
            continue
        sys.exit("the journal is damaged")
    elements.append(json.loads(text))
    length += len(record) + 1
if bug != "skips-damage":
    os.ftruncate(journal, length)
    os.fsync(journal)

for line in sys.stdin:
    request = json.loads(line)
    body = request["body"]
    reply = {"type": body["type"] + "_ok", "in_reply_to": body["msg_id"]}
    if body["type"] == "read":
        reply["value"] = elements
    elif body["type"] == "add":
        text = json.dumps(body["element"]).encode()
        try:
            os.write(journal, b"%d %s\n" % (zlib.crc32(text), text))
            if bug != "no-sync":
                os.fsync(journal)
        except OSError:
            if bug != "ignores-errors":
                raise
        elements.append(body["element"])
    print(json.dumps({"src": request["dest"], "dest": request["src"], "body": reply}), flush=True)
