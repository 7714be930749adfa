"""`members.py NAME IP FIRST MISTAKE MEMBER...` is a cluster whose first node keeps all state. The others pass requests on."""

import json
import os
import socket
import sys
import threading
import time

name, ip, first, mistake = sys.argv[1:5]
voters, learners, registers = set(sys.argv[5:]), set(), {}
state = {"leader": name, "index": 1}
was_empty = os.path.exists("../started") and not os.path.exists("data")
for marker in "../started", "data":
    open(marker, "w").close()


def ask(path):
    with socket.create_connection((first, 7000), 1) as link:
        link.sendall(f"GET {path} HTTP/1.0\r\n\r\n".encode())
        head, _, text = link.makefile("rb").read().decode().partition("\r\n\r\n")
    return int(head.split()[1]), text


def status():
    known = state if ip == first else json.loads(ask("/state")[1])
    index = known["index"]
    if mistake == "stays-empty" and was_empty:
        index = 0
    digest = name if mistake == "diverges" and index > 2 else "same"
    return json.dumps({"role": "L" if known["leader"] == name else "F", "index": index, "digest": digest})


def keep_calling(node):
    while True:
        print(f"error: cannot connect to {node}", flush=True)
        time.sleep(1)


def change(verb, node):
    if verb == "add" and mistake == "refuses-n5" and node == "n5":
        return 409, "in progress"
    if verb == "remove" and mistake == "keeps-leader" and node == state["leader"]:
        return 409, "it leads"
    if verb == "promote" and (node not in learners or mistake == "never-promotes"):
        return 409, "no learner"
    if verb == "hand-over" and mistake != "keeps-lead":
        state["leader"] = node
    elif verb == "learner":
        learners.add(node)
    elif verb in ("add", "promote"):
        voters.add(node)
    elif verb == "remove":
        voters.discard(node)
        if mistake == "keeps-calling":
            threading.Thread(target=keep_calling, args=[node]).start()
    return 200, " ".join(sorted(voters))


def answer(path):
    _, verb, *words = path.split("/")
    if verb == "status":
        return 200, status()
    if ip != first:
        return ask(path)
    if verb == "state":
        return 200, json.dumps(state)
    if verb == "read":
        return (200, registers[words[0]]) if words[0] in registers else (404, "")
    if verb != "write":
        return change(verb, "".join(words))
    registers[words[0]] = words[1]
    state["index"] += 1
    if mistake == "flickers":
        print("applied 0")
    print("applied", state["index"], flush=True)
    return 200, ""


print("applied 1", flush=True)
server = socket.create_server((ip, 7000), backlog=64)
while True:
    with server.accept()[0] as link:
        try:
            code, text = answer(link.recv(4096).decode().split()[1])
            link.sendall(f"HTTP/1.0 {code} X\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode())
        except (OSError, IndexError):
            pass
