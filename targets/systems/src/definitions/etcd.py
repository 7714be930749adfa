"""For etcd: `compact IP`, `defrag IP` and `hand-over IP` administer it, `keys IP` lists a member, and `watch IPS SECONDS` prints wrong events."""

import json
import socket
import sys
import threading
import time
from base64 import b64decode
from typing import Any, TextIO

ALL = {"key": "AA==", "range_end": "AA=="}


def send(ip: str, path: str, request: Any, timeout: float = 30) -> TextIO:
    """Returns the body of the response. With HTTP/1.0, a stream has no chunks."""
    body = json.dumps(request)
    with socket.create_connection((ip, 2379), timeout) as connection:
        connection.sendall(f"POST /v3/{path} HTTP/1.0\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        response = connection.makefile()
    while response.readline().strip():
        pass
    return response


def call(path: str, **request: Any) -> Any:
    result = json.load(send(sys.argv[2], path, request))
    if "code" in result and "compacted" not in result["message"]:
        sys.exit(result["message"])
    return result


def watch(ip: str, start: int, end: float) -> None:
    """Follows all keys from this revision, or else from the oldest that the member has. Each revision changes some key."""
    expected = start
    try:
        for line in send(ip, "watch", {"create_request": {**ALL, "start_revision": start}}, max(end - time.monotonic(), 0.1)):
            result = json.loads(line).get("result", {})
            if "compact_revision" in result:
                return watch(ip, int(result["compact_revision"]), end)
            for revision in dict.fromkeys(int(event["kv"]["mod_revision"]) for event in result.get("events", [])):
                if revision != expected:
                    return print(f"a watch of {ip} from revision {start} got revision {revision} when {expected} was due")
                expected += 1
            if time.monotonic() > end:
                return None
    except (OSError, ValueError):
        pass  # The member is down, or has nothing new.
    return None


if sys.argv[1] == "compact":
    revision = call("kv/range", key="AA==")["header"]["revision"]
    call("kv/compaction", revision=revision, physical=True)
elif sys.argv[1] == "defrag":
    call("maintenance/defragment")
elif sys.argv[1] == "hand-over":
    members = call("cluster/member/list")
    other = next(member["ID"] for member in members["members"] if member["ID"] != members["header"]["member_id"])
    call("maintenance/transfer-leadership", targetID=other)
elif sys.argv[1] == "keys":
    state = call("kv/range", **ALL, serializable=True)
    print("revision", state["header"]["revision"])
    for entry in state.get("kvs", []):
        print(b64decode(entry["key"]).decode(), b64decode(entry.get("value", ""))[:40], "at", entry["mod_revision"])
else:
    # An empty store has the revision 1.
    for address in sys.argv[2].split(","):
        threading.Thread(target=watch, args=(address, 2, time.monotonic() + float(sys.argv[3]))).start()
