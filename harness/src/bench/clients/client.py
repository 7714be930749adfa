"""A client of the stub for `tribunal bench clients`: reads one operation a line, and writes its result."""
import json
import socket
import sys

connection = socket.create_connection((sys.argv[1], int(sys.argv[2])))
connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)


def send(*words):
    """Sends a command and returns the lines of the response: one, or two if it contains a text."""
    request = "".join([f"${len(word)}\r\n{word}\r\n" for word in words])
    connection.sendall(f"*{len(words)}\r\n{request}".encode())
    lines = [b""]
    while len(lines) < (3 if lines[0][:1] == b"$" and lines[0] != b"$-1" else 2):
        received = connection.recv(4096)
        if not received:
            sys.exit("the system closed the connection")
        lines = (b"\r\n".join(lines) + received).split(b"\r\n")
    return lines


def execute(f, key, value):
    """Returns the type of the result, and its value if it has one, as JSON."""
    if f == "read":
        response = send("GET", key)
        return '"ok","value":' + ("null" if response[0] == b"$-1" else response[1].decode())
    if f == "write":
        send("SET", key, str(value))
    elif f == "cas":
        expected, new = value
        if send("EVAL", "", "1", key, "" if expected is None else str(expected), str(new))[0] == b":0":
            return '"fail","error":"another value"'
    return '"ok"'


for line in sys.stdin.buffer:
    operation = json.loads(line)
    f, key, value = operation["f"], operation.get("key"), operation.get("value")
    if type(value) is dict:  # An operation of scripts/own-operations.
        key, value = value["key"], [value["old"], value["new"]] if f == "cas" else value.get("new")
    result = execute(f, str(key), value)
    sys.stdout.buffer.write(f'{{"id":{operation["id"]},"type":{result}}}\n'.encode())
    sys.stdout.buffer.flush()
