#!/usr/bin/env -S python3 -SB
"""Serves the store as a single Maelstrom node."""

import json
import sys

from store import Hangs, Refused, Store

STORE = Store("n1", "numbers")
TEMPORARILY_UNAVAILABLE, NO_SUCH_KEY, ANOTHER_VALUE = 11, 20, 22

for message in map(json.loads, sys.stdin):
    request = message["body"]
    reply = {"type": request["type"] + "_ok", "in_reply_to": request["msg_id"]}
    key = str(request.get("key"))
    try:
        match request["type"]:
            case "read":
                reply["value"] = STORE.read(key)
                if reply["value"] is None:
                    reply.update(type="error", code=NO_SUCH_KEY)
            case "write":
                STORE.update(key, request["value"])
            case "cas":
                if not STORE.update(key, request["to"], expected=request["from"]):
                    reply.update(type="error", code=ANOTHER_VALUE)
    except Refused:
        reply.update(type="error", code=TEMPORARILY_UNAVAILABLE)
    except Hangs:
        continue
    print(json.dumps({"src": message["dest"], "dest": message["src"], "body": reply}), flush=True)
