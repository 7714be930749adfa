#!/usr/bin/env python3
"""Sharded registers with two-phase commit, presumed abort and strict two-phase locking.

POST /txn executes a list such as [["w", 1, 7], ["r", 2, null]], and GET /ledger returns the log of the node.
Each node coordinates the transactions of its clients. Nodes send each other datagrams of JSON.
"""

import argparse
import json
import os
import socket
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

Json = dict[str, Any]
Mops = list[list[Any]]

VOTE_TIMEOUT = 0.3
QUERY_INTERVAL = 0.2

parser = argparse.ArgumentParser()
parser.add_argument("--name", required=True)
parser.add_argument("--nodes", required=True, help="NAME=ADDRESS of each node, separated by spaces")
parser.add_argument("--port", type=int, required=True)
parser.add_argument("--data", required=True)
parser.add_argument("--mistake", choices=["none", "missing-vote-is-yes", "decision-forgotten", "never-queries"])
options = parser.parse_args()
addresses: dict[str, str] = dict(node.split("=") for node in options.nodes.split())

changed = threading.Condition()  # Guards all state below.
records: list[Json] = []
registers: dict[int, int] = {}
prepared: dict[str, Json] = {}  # The transactions in doubt, which lock their keys.
committed: set[str] = set()
votes: dict[str, dict[str, Mops | None]] = {}  # The results of each participant; None is a no.

peers = socket.socket(type=socket.SOCK_DGRAM)
peers.bind((addresses[options.name], options.port))
log = os.open(os.path.join(options.data, "log"), os.O_RDWR | os.O_CREAT | os.O_APPEND)


def apply(record: Json) -> None:
    records.append(record)
    if record["step"] == "voted_yes":
        prepared[record["id"]] = record
    elif record["step"] == "aborted":
        prepared.pop(record["id"], None)
    elif record["step"] == "committed":
        committed.add(record["id"])
        if vote := prepared.pop(record["id"], None):
            registers.update({key: value for f, key, value in vote["mops"] if f == "w"})


def persist(transaction: Json, step: str | Json) -> None:
    """Logs a step. Tribunal reads the fields `txn` and `step`, and ignores the others."""
    record = {**transaction, "step": step}
    os.write(log, json.dumps(record).encode() + b"\n")
    os.fsync(log)
    apply(record)


def recover() -> None:
    length = 0
    with open(log, "rb", closefd=False) as lines:
        for line in lines:
            if not line.endswith(b"\n") or b"\0" in line:
                break  # A power cut has torn the last record.
            apply(json.loads(line))
            length += len(line)
    os.ftruncate(log, length)
    os.fsync(log)
    os.fsync(os.open(options.data, os.O_RDONLY))
    if options.mistake == "decision-forgotten":
        committed.clear()


def send(node: str, kind: str, transaction: Json, results: Mops | None = None) -> None:
    message = json.dumps([options.name, kind, transaction, results]).encode()
    try:
        peers.sendto(message, (addresses[node], options.port))
    except OSError as error:
        print(f"cannot send {kind} to {node}: {error}", flush=True)


def owner(key: int) -> str:
    return list(addresses)[key % len(addresses)]


def coordinate(mops: Mops) -> Mops | None:
    """Returns the operations with their results, or None if the transaction has aborted."""
    # Tribunal knows a transaction by a value that it writes.
    txn = next((value for f, _, value in mops if f == "w"), None)
    transaction: Json = {"id": os.urandom(8).hex(), "txn": txn, "coordinator": options.name}
    participants = sorted({owner(key) for _, key, _ in mops})
    persist(transaction, {"began": participants})

    received = votes[transaction["id"]] = {}
    for node in participants:
        send(node, "prepare", {**transaction, "mops": [mop for mop in mops if owner(mop[1]) == node]})
    has_all_votes = changed.wait_for(lambda: len(received) == len(participants), VOTE_TIMEOUT)
    del votes[transaction["id"]]

    commits = None not in received.values() and (has_all_votes or options.mistake == "missing-vote-is-yes")
    decision = "committed" if commits else "aborted"
    persist(transaction, decision)
    for node in participants:
        send(node, decision, transaction)
    if not commits:
        return None
    return [(received.get(owner(mop[1])) or [mop]).pop(0) for mop in mops]


def prepare(transaction: Json) -> Mops | None:
    """Returns the results of this node's operations if it votes yes."""
    locked = {key for other in prepared.values() for _, key, _ in other["mops"]}
    if any(key in locked for _, key, _ in transaction["mops"]):
        return None
    persist(transaction, "voted_yes")

    written: dict[int, int] = {}
    results = []
    for f, key, value in transaction["mops"]:
        if f == "w":
            written[key] = value
        results.append([f, key, written.get(key, registers.get(key))])
    return results


def receive_messages() -> None:
    while True:
        sender, kind, transaction, results = json.loads(peers.recv(65536))
        with changed:
            txn_id = transaction["id"]
            if kind == "prepare" and txn_id not in prepared and txn_id not in committed:
                send(sender, "vote", transaction, prepare(transaction))
            elif kind == "vote" and txn_id in votes:
                votes[txn_id][sender] = results
                changed.notify_all()
            elif kind == "query" and txn_id not in votes:
                send(sender, "committed" if txn_id in committed else "aborted", transaction)
            elif kind in ("committed", "aborted") and txn_id in prepared:
                persist(transaction, kind)


def query_decisions() -> None:
    while options.mistake != "never-queries":
        time.sleep(QUERY_INTERVAL)
        with changed:
            for transaction in prepared.values():
                send(transaction["coordinator"], "query", transaction)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self) -> None:
        mops = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        with changed:
            results = coordinate(mops)
        self.respond(409 if results is None else 200, results)

    def do_GET(self) -> None:
        with changed:
            ledger = list(records)
        self.respond(200, ledger)

    def respond(self, status: int, result: object) -> None:
        body = json.dumps(result).encode()
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


recover()
threading.Thread(target=receive_messages, daemon=True).start()
threading.Thread(target=query_decisions, daemon=True).start()
ThreadingHTTPServer((addresses[options.name], options.port), Handler).serve_forever()
