"""For etcd: `client IP` executes operations, `compact IP` drops old revisions, and `check HISTORY FAULTS` prints lost writes."""

import json
import sys
from base64 import b64decode, b64encode
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any


def post(path: str, **request: Any) -> Any:
    with closing(HTTPConnection(sys.argv[2], 2379, timeout=10)) as connection:
        connection.request("POST", f"/v3/kv/{path}", json.dumps(request))
        response = connection.getresponse()
        body = json.load(response)
    if response.status != 200:
        raise HTTPException(body.get("message", response.status))
    return body


def text(value: object) -> str:
    return b64encode(str(value).encode()).decode()


def values(**keys: str) -> list[int]:
    return [int(b64decode(entry["value"])) for entry in post("range", **keys).get("kvs", [])]


def execute(f: str, key: str, value: Any) -> dict[str, Any]:
    if f == "read":
        return {"type": "ok", "value": next(iter(values(key=key)), None)}
    if f == "list":
        return {"type": "ok", "value": values(key=text("item/"), range_end=text("item0"))}
    if f == "write":
        post("put", key=key, value=text(value))
    if f == "put":
        post("put", key=text(f"item/{value['item']}"), value=text(value["item"]))
    if f == "cas":
        old = {"target": "VERSION", "version": 0} if value[0] is None else {"target": "VALUE", "value": text(value[0])}
        put = {"requestPut": {"key": key, "value": text(value[1])}}
        if not post("txn", compare=[{"key": key, **old}], success=[put]).get("succeeded"):
            return {"type": "fail", "error": "another value"}
    return {"type": "ok"}


def serve() -> None:
    for op in map(json.loads, sys.stdin):
        try:
            result = execute(op["f"], text(op.get("key")), op.get("value"))
        except (OSError, HTTPException, ValueError) as error:
            has_failed = op["f"] in ("read", "list") or isinstance(error, ConnectionRefusedError)
            result = {"type": "fail" if has_failed else "info", "error": str(error)}
        print(json.dumps({"id": op["id"], **result}), flush=True)


def check() -> None:
    ops, faults = ([json.loads(line) for line in Path(file).read_text().splitlines()] for file in sys.argv[2:])
    done = [op for op in ops if op["type"] == "ok"]
    kept = set([op["result"] for op in done if op["f"] == "list"][-1])
    restores = [fault for fault in faults if fault["f"] == "restore"]
    for op in done:
        is_after_snapshot = any(op["end"] >= fault["start"] and op["start"] <= fault["seen"] for fault in restores)
        if op["f"] == "put" and op["value"]["item"] not in kept and not is_after_snapshot:
            print(f"item={op['value']['item']} is lost")


if sys.argv[1] == "compact":
    revision = post("range", key=text("any"))["header"]["revision"]
    post("compaction", revision=revision, physical=True)
    print("compacted up to revision", revision)
else:
    {"client": serve, "check": check}[sys.argv[1]]()
