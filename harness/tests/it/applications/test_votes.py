"""A test suite for pytest. Its client retries, although a vote is not idempotent."""

import json
import os
import socket


def request(line, timeout):
    while True:
        try:
            with socket.create_connection((os.environ["TRIBUNAL_HOST_WEB"], 7000), timeout) as connection:
                connection.sendall(line.encode() + b"\n")
                return json.loads(connection.makefile().readline())
        except (OSError, ValueError):
            continue


def test_each_vote_counts_once():
    poll = os.urandom(8).hex()
    for voter in range(300):
        request(f"vote {poll} {voter}", float(os.environ.get("TIMEOUT", "3")))
    assert request(f"count {poll}", 60) == 300
