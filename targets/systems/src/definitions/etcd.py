"""For etcd. `defrag IP IPS`, `hand-over IP` and `abandon IP` are faults, `keys IP` lists a member, and `watch IPS SECONDS` prints wrong events."""

import json
import socket
import sys
import threading
import time
from base64 import b64decode
from typing import Any, TextIO

ALL = {"key": "AA==", "range_end": "AA=="}


def send(ip: str, path: str, request: Any, timeout: float = 30) -> socket.socket:
    """With HTTP/1.0, a stream has no chunks."""
    body = json.dumps(request)
    connection = socket.create_connection((ip, 2379), timeout)
    connection.sendall(f"POST /v3/{path} HTTP/1.0\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
    return connection


def receive(connection: socket.socket) -> TextIO:
    """Returns the body of the response."""
    with connection:
        response = connection.makefile()
    while response.readline().strip():
        pass
    return response


def call(path: str, ip: str = sys.argv[2], **request: Any) -> Any:
    result = json.load(receive(send(ip, path, request)))
    if "code" in result and "compacted" not in result["message"]:
        sys.exit(result["message"])
    return result


def abandon(ip: str) -> None:
    """Begins long requests of several kinds, and closes each connection before the response, as a client with a short timeout does."""
    scan = {**ALL, "limit": 500, "serializable": True}
    requests = {"kv/range": ALL, "kv/txn": {"success": [{"request_range": scan}] * 50}, "maintenance/hash": {}, "maintenance/snapshot": {}}
    for patience in (0.002, 0.01, 0.03):
        for path, request in requests.items():
            with send(ip, path, request):
                time.sleep(patience)


def watch(ip: str, start: int, end: float) -> None:
    """Follows all keys from this revision, or else from the oldest that the member has. Each revision changes some key."""
    expected = start
    try:
        for line in receive(send(ip, "watch", {"create_request": {**ALL, "start_revision": start}}, max(end - time.monotonic(), 0.1))):
            result = json.loads(line).get("result", {})
            if "compact_revision" in result:
                return watch(ip, int(result["compact_revision"]), end)
            for revision in dict.fromkeys(int(event["kv"]["mod_revision"]) for event in result.get("events", [])):
                if revision != expected:
                    order = "went back" if revision < expected else "has a gap"
                    return print(f"a watch of {ip} from revision {start} got revision {revision} when {expected} was due, so it {order}")
                expected += 1
            if time.monotonic() > end:
                return None
    except (OSError, ValueError):
        pass  # The member is down, or has nothing new.
    return None


if sys.argv[1] == "defrag":
    revision = call("kv/range", key="AA==")["header"]["revision"]
    call("kv/compaction", revision=revision, physical=True)
    for address in sys.argv[3].split(","):
        call("maintenance/defragment", address)
elif sys.argv[1] == "abandon":
    abandon(sys.argv[2])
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
