"""An application for tests, with its client, checks and suite: a store of votes behind web servers."""

import json
import os
import socket
import socketserver
import sys
import threading

mode, *args = sys.argv[1:]
votes, lock, opened = [], threading.Lock(), threading.Event()


def request(host, line, timeout=5):
    with socket.create_connection((host, 7000), timeout) as connection:
        connection.sendall(line.encode() + b"\n")
        answer = connection.makefile().readline()
    if not answer:
        raise OSError("no answer")
    return json.loads(answer)


def store(command, *numbers):
    if command == "open":
        opened.set()
    elif command == "duplicates":
        return "\n".join(f"voter={voter}" for poll, voter in sorted(set(votes)) if votes.count((poll, voter)) > 1)
    elif command == "total":
        return len(votes)
    elif command == "count":
        return sum(poll == numbers[0] for poll, _ in votes)
    elif opened.is_set():
        twice = args[1].lower() == "true" and len(votes) % 20 == 0
        # The first vote, and many copies: on a busy machine, few votes arrive before the last count.
        votes.extend([numbers] * (1 + 50 * twice))
        assertion = {"hit": True, "must_hit": True, "assert_type": "always", "message": "one row", "condition": not twice}
        with open(os.environ.get("ANTITHESIS_SDK_LOCAL_OUTPUT", os.devnull), "a") as file:
            print(json.dumps({"antithesis_assert": assertion}), file=file)
        print("PANIC" if twice else "voted", flush=True)
    return ""


class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        line = self.rfile.readline().decode().strip()
        if not line:
            return
        if mode == "web":
            answer = request(args[1], line)
        else:
            with lock:
                answer = store(*line.split())
        self.wfile.write(json.dumps(answer).encode() + b"\n")


def client():
    for op in map(json.loads, sys.stdin):
        result = {"type": "ok"}
        if op["f"] == "setup":
            node, address = op["node"], op["addresses"][op["node"]]
            print("setup", op["workload"], op["seed"], file=sys.stderr, flush=True)
        elif op["f"] == "count" and node != "web1":
            result = {"type": "fail", "redirect": "web1"}
        else:
            try:
                result["value"] = request(address, " ".join(map(str, [op["f"], *op["value"].values()])))
            except OSError as error:
                result = {"type": "info", "error": str(error)}
        print(json.dumps({"id": op["id"], **result}), flush=True)


def model():
    for op in map(json.loads, sys.stdin):
        count = op["state"] or 0
        if op["f"] == "vote":
            print([count + 1], flush=True)
        else:
            print([count] if op["type"] == "info" or op["result"] == count else [], flush=True)


def history():
    with open(args[0]) as file:
        return [json.loads(line) for line in file]


def suite():
    """Votes, and retries without a thought."""
    web, poll = os.environ["TRIBUNAL_HOST_WEB"], os.urandom(8).hex()
    for voter in range(300):
        while True:
            try:
                request(web, f"vote {poll} {voter}", float(args[0]))
                break
            except OSError:
                pass
    assert request(web, f"count {poll}", 60) == 300, "a retry has voted again"


if mode in ("store", "web"):
    if mode == "web":
        request(args[1], "total")
    socketserver.ThreadingTCPServer.allow_reuse_address = True
    socketserver.ThreadingTCPServer.request_queue_size = 128
    socketserver.ThreadingTCPServer((args[0], 7000), Handler).serve_forever()
elif mode == "request":
    print(request(*args))
elif mode == "total":
    sent = [op["type"] for op in history() if op["f"] == "vote"]
    if not sent.count("ok") <= request(args[1], "total") <= len(sent):
        print("the total differs")
elif mode == "counts":
    ops = history()
    for op in ops:
        polled = [vote for vote in ops if vote["f"] == "vote" and vote["value"]["poll"] == op["value"]["poll"]]
        if op["f"] == "count" and op["type"] == "ok" and op["result"] > len(polled):
            print(f"op={op['op']} on {op['node']}")
else:
    {"client": client, "model": model, "suite": suite}[mode]()
