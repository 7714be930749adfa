#!/usr/bin/python3
"""A node for broadcast that sends each message to the others only once, and so loses it in a partition."""

import json
import sys

messages, others = set(), []
for line in sys.stdin:
    request = json.loads(line)
    body, name = request["body"], request["dest"]
    reply = {"type": body["type"] + "_ok", "in_reply_to": body.get("msg_id")}
    if body["type"] == "init":
        others = [other for other in body["node_ids"] if other != name]
    elif body["type"] == "read":
        reply["messages"] = sorted(messages)
    elif "message" in body:
        messages.add(body["message"])
    if body["type"] == "broadcast":
        for other in others:
            print(json.dumps({"src": name, "dest": other, "body": {"type": "copy", "message": body["message"]}}))
    if body["type"] != "copy":
        print(json.dumps({"src": name, "dest": request["src"], "body": reply}), flush=True)
