"""A broker of jobs, a worker that may give up at its first error, a test suite, and two checks of the history."""

import json
import os
import queue
import socket
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

JOBS: queue.Queue[str] = queue.Queue()


class Broker(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        JOBS.put(self.path)
        self.answer()

    def do_GET(self) -> None:
        if self.path == "/job":
            JOBS.get()
        self.answer()

    def answer(self) -> None:
        self.send_response_only(204)
        self.end_headers()


def request(host: str, line: str) -> bool:
    try:
        with socket.create_connection((host, 7000)) as broker:
            broker.sendall(f"{line} HTTP/1.0\r\n\r\n".encode())
            return bool(broker.recv(99))
    except OSError:
        return False


def work(host: str, bug: str) -> None:
    while True:
        if request(host, "GET /job"):
            print("job done", flush=True)
        else:
            time.sleep(1e6 if bug == "gives-up" else 0.2)


def suite(seconds: int) -> None:
    for line in ["POST /job"] + ["GET /page"] * seconds:
        while not request(os.environ["TRIBUNAL_HOST_BROKER"], line):
            time.sleep(0.2)
        time.sleep(1)


def successes(history: str) -> list[str]:
    with open(history) as lines:
        return [op["f"] for op in map(json.loads, lines) if op["type"] == "ok"]


match sys.argv[1:]:
    case ["broker", ip]:
        ThreadingHTTPServer((ip, 7000), Broker).serve_forever()
    case ["worker", host, bug]:
        work(host, bug)
    case ["suite", seconds]:
        suite(int(seconds))
    case ["audited", history]:
        done = successes(history)
        print("no audit follows the last job" if done and done[-1] != "audit" else "")
    case ["few", history]:
        print("more than three jobs" if len(successes(history)) > 3 else "")
