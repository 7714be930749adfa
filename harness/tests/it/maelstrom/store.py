#!/usr/bin/python3
"""A node for all workloads, which keeps its state in lin-kv. Its argument names a bug."""

import json
import os
import sys
import time

bug = sys.argv[1] if len(sys.argv) > 1 else ""
backlog, name, count, local = [], None, 0, {}


def send(dest, body):
    print(json.dumps({"src": name, "dest": dest, "body": body}), flush=True)


def ask(**body):
    global count
    count += 1
    send("lin-kv", {**body, "msg_id": [os.getpid(), count]})
    for message in map(json.loads, sys.stdin):
        if message["body"].get("in_reply_to") == [os.getpid(), count]:
            return message["body"]
        backlog.append(message)
    sys.exit()


def update(change):
    """Applies a function to the state, and returns its result."""
    while bug != "alone":
        old = ask(type="read", key="all").get("value", {})
        new = json.loads(json.dumps(old))
        result = change(new)
        if new == old or ask(type="cas", key="all", to=new, create_if_not_exists=True, **{"from": old})["type"] == "cas_ok":
            return result
    return change(local)


def step(state, f, key, value):
    if f == "w":
        state[str(key)] = value
    elif f == "append":
        state[str(key)] = state.get(str(key), []) + [value]
    return [f, key, state.get(str(key)) if f == "r" else value]


def execute(state, body):
    kind, key = body["type"], str(body.get("key"))
    if kind in ("read", "cas") and "key" in body and key not in state:
        return {"type": "error", "code": 20}
    if kind == "cas" and state[key] != body["from"]:
        return {"type": "error", "code": 22}
    if kind in ("write", "cas"):
        state[key] = body.get("to", body.get("value"))
    elif kind == "read":
        return {"value": state.get(key, state.get("set", state.get("sum", 0 if "counter" in bug else []))), "messages": state.get("set")}
    elif "delta" in body:
        state["sum"] = state.get("sum", 0) + body["delta"]
    elif kind in ("add", "broadcast"):
        state.setdefault("set", []).append(body.get("element", body.get("message")))
    elif kind == "generate":
        state["id"] = state.get("id", 0) + 1
        return {"id": [state["id"], "id"]}
    elif kind == "txn":
        return {"txn": [step(state, *mop) for mop in body["txn"]]}
    elif kind == "send":
        state.setdefault(key, []).append(body["msg"])
        return {"offset": len(state[key]) - 1}
    elif kind == "poll":
        end = -1 if bug == "hides-the-last" else None
        return {"msgs": {key: list(enumerate(state.get(key, [])))[offset:end] for key, offset in body["offsets"].items()}}
    elif kind == "commit_offsets":
        state.setdefault("committed", {}).update(body["offsets"])
    elif kind == "list_committed_offsets":
        return {"offsets": state.get("committed", {})}
    return {}


if bug == "alone-counter":
    bug, local = "alone", {"sum": 0}
while line := backlog or sys.stdin.readline():
    message = backlog.pop(0) if backlog else json.loads(line)
    body = message["body"]
    if "in_reply_to" in body:
        continue
    if body["type"] == "init":
        name = body["node_id"]
        with open("starts", "a") as starts:
            print("started at", round(time.time()), file=starts)
    is_local = body["type"] in ("init", "topology", "echo")
    result = {"echo": body.get("echo", "").upper() if bug == "shouts" else body.get("echo")} if is_local else update(lambda it, body=body: execute(it, body))
    print("answered", body["type"], file=sys.stderr)
    send(message["src"], {"type": body["type"] + "_ok", "in_reply_to": body["msg_id"], **result})
