"""Loses the replies to writes of one client, and asks the server about each: lost_replies.py CLIENT ROUNDS.

It runs in `tribunal up`, and fails if a fault is `installed` although its write was not executed, or the client has seen it succeed.
"""

import asyncio
import collections
import functools
import importlib
import json
import os
import socket
import subprocess
import sys
from collections.abc import Callable
from typing import Any

HOST = os.environ["TRIBUNAL_HOST_DB"]
# Writes a number on a connection that has been opened.
Write = Callable[[int], object]
library: Callable[[str], Any] = importlib.import_module


def psql(statement: str) -> str:
    command = ["psql", "-XAtq", f"host={HOST} user=postgres password=secret", "-c", statement]
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()


def in_postgres(number: int) -> bool:
    return psql(f"SELECT count(*) FROM t WHERE id = {number}") == "1"


def pgbench(form: int) -> Write:
    """It always opens a new connection, and it connects once before that."""

    def write(number: int) -> None:
        script = f"-- name: Add\nINSERT INTO t VALUES ({number})"
        address = f"host={HOST} user=postgres password=secret sslmode={'require' if form % 4 == 3 else 'disable'}"
        command = ["pgbench", "-n", "-t1", "-M", ["prepared", "extended", "simple"][form % 3], "-f", "-", address]
        subprocess.run(command, input=script, check=True, capture_output=True, text=True)

    return write


def psycopg(form: int) -> Write:
    mode = "require" if form % 4 == 3 else "disable"
    connection = library("psycopg").connect(host=HOST, user="postgres", password="secret", sslmode=mode, autocommit=True)

    def write(number: int) -> None:
        if form % 3 == 2:
            with connection.cursor().copy("COPY t FROM STDIN") as copy:
                copy.write_row([number])
        else:
            connection.execute("/* app */ INSERT INTO t VALUES (%s)", [number], prepare=form % 3 == 1)

    return write


def asyncpg(form: int) -> Write:
    run = asyncio.new_event_loop().run_until_complete
    mode = "require" if form % 4 == 3 else "disable"
    connection = run(library("asyncpg").connect(host=HOST, user="postgres", password="secret", ssl=mode))
    statement = "INSERT INTO t VALUES ($1) RETURNING id"
    forms: list[Write] = [
        lambda number: run(connection.execute(statement, number)),
        lambda number: run(connection.fetchval(statement, number)),
        lambda number: run(connection.executemany(statement, [[number]] + [[0]] * 900)),
    ]
    return forms[form % 3]


def mysql_cursor(encrypts: bool = False) -> Any:
    tls = {"ssl": {"check_hostname": False}} if encrypts else {"ssl_disabled": True}
    return library("pymysql").connect(host=HOST, user="app", password="secret", database="d", autocommit=True, **tls).cursor()


def pymysql(form: int) -> Write:
    cursor = mysql_cursor(form % 4 == 3)

    def write(number: int) -> None:
        cursor.connection.ping(reconnect=False)
        cursor.execute("# it's\nINSERT INTO t VALUES (%s)" + " RETURNING id" * (form % 2), [number])

    return write


def redis_client(**options: object) -> Any:
    return library("redis").Redis.from_url(f"redis://:secret@{HOST}/1", client_name="app", **options)


def redis(form: int) -> Write:
    client = redis_client(retry=library("redis.retry").Retry(library("redis.backoff").NoBackoff(), 0))
    client.ping()
    forms: list[Write] = [
        lambda number: client.set(number, "a"),
        lambda number: client.pipeline().set(number, "a").execute(),
        lambda number: client.register_script(f"return redis.call('SET', KEYS[1], {number})")([number]),
    ]
    return forms[form % 3]


def amqp_channel() -> Any:
    pika = library("pika")
    return pika.BlockingConnection(pika.ConnectionParameters(HOST, heartbeat=30)).channel()


def pika(form: int) -> Write:
    channel = amqp_channel()
    channel.confirm_delivery()
    return lambda number: channel.basic_publish("", "t", str(number).ljust([1, 200_000][form % 2]))


def in_rabbitmq(number: int) -> bool:
    channel = amqp_channel()
    bodies = list(iter(lambda: channel.basic_get("t", auto_ack=True)[2], None))
    channel.connection.close()
    return number in map(int, bodies)


def requests(form: int) -> Write:
    session, url = library("requests").Session(), f"https://{HOST}:{7443 + form % 2}"
    session.verify, session.trust_env = False, False
    library("urllib3").disable_warnings()

    def write(number: int) -> None:
        session.post(f"{url}/{number}", data=b"x" * [0, 10, 100_000][form % 3], timeout=60).raise_for_status()

    if is_open:
        write(0)
    return write


def in_ledger(number: int) -> bool:
    return bool(library("requests").get(f"https://{HOST}:7443/{number}", verify=False, timeout=60).ok)


def result_under(fault: str, action: Callable[[], object]) -> tuple[dict[str, str], bool]:
    """Returns the result of the fault, and whether the action has succeeded."""
    with socket.socket(socket.AF_UNIX) as connection, connection.makefile() as lines:
        connection.connect(os.environ["TRIBUNAL_SOCKET"])
        connection.sendall(json.dumps({"faults": [fault]}).encode() + b"\n")
        early = list(iter(lines.readline, '{"result":"done"}\n'))
        try:
            action()
            has_succeeded = True
        except Exception:  # noqa: BLE001 - each library has its own errors
            has_succeeded = False
        connection.shutdown(socket.SHUT_WR)
        results = [json.loads(line) for line in early + list(lines)]
    return next(it for it in results if "evidence" in it and not it["fault"].startswith("repair")), has_succeeded


def connect_and_write(form: int, number: int) -> None:
    connect(form)(number)


CLIENTS: dict[str, tuple[Callable[[int], Write], Callable[[], object], Callable[[int], bool]]] = {
    "pgbench": (pgbench, lambda: psql("CREATE TABLE t (id int)"), in_postgres),
    "psycopg": (psycopg, lambda: psql("CREATE TABLE t (id int)"), in_postgres),
    "asyncpg": (asyncpg, lambda: psql("CREATE TABLE t (id int)"), in_postgres),
    "pymysql": (pymysql, lambda: None, lambda number: mysql_cursor().execute("SELECT id FROM t WHERE id = %s", [number]) == 1),
    "redis": (redis, lambda: None, lambda number: redis_client().exists(number) == 1),
    "pika": (pika, lambda: amqp_channel().queue_declare("t", durable=True), in_rabbitmq),
    "requests": (requests, lambda: None, in_ledger),
}
client, rounds = sys.argv[1], int(sys.argv[2])
connect, prepare, is_executed = CLIENTS[client]
prepare()

counts: collections.Counter[str] = collections.Counter()
for number in range(1, rounds + 1):
    is_open, form = number % 2 == 0 and client != "pgbench", number - 1 if client == "pgbench" else number // 2
    action = functools.partial(connect(form), number) if is_open else functools.partial(connect_and_write, form, number)
    # Without a filter, nothing but the protocol tells the write from what comes before it. MULTI would be hit rightly.
    has_filter = client == "redis" or client != "requests" and number % 5 < 2
    result, has_succeeded = result_under("request:lose-reply" + ":writes=true" * has_filter, action)

    has_effect = is_executed(number) and not has_succeeded
    assert has_effect or result["result"] != "installed", (number, result, has_succeeded)
    counts[f"{'open' if is_open else 'new'} {result['result']} {'with' if has_effect else 'without'} effect"] += 1
print("counts:", json.dumps(counts, sort_keys=True))
