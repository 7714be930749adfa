"""A client of RabbitMQ's quorum queues: IP CONFIRMS [init QUEUES]. It acknowledges a message only after it has reported it."""

import json
import sys
from contextlib import suppress
from typing import Any

import pika

ERRORS = (pika.exceptions.AMQPError, OSError)
# By default, a message that was delivered 20 times without an acknowledgement is dropped.
ARGUMENTS = {"x-queue-type": "quorum", "x-delivery-limit": -1}


class Queues:
    """A connection, on which each queue is declared when it is first used."""

    def __init__(self) -> None:
        self.connection = pika.BlockingConnection(pika.ConnectionParameters(sys.argv[1]))
        self.channel = self.connection.channel()
        if sys.argv[2].lower() == "true":
            self.channel.confirm_delivery()
        self.declared: set[str] = set()

    def declare(self, queue: str) -> None:
        if queue not in self.declared:
            self.channel.queue_declare(queue, durable=True, arguments=ARGUMENTS)
            self.declared.add(queue)


def report(op: dict[str, Any], **result: Any) -> None:
    print(json.dumps({"id": op["id"], **result}), flush=True)


if sys.argv[3:4] == ["init"]:
    # A queue that is declared during a fault may never serve.
    first = Queues()
    for key in range(int(sys.argv[4])):
        first.declare(f"queue-{key}")
    sys.exit()

queues = None
for op in map(json.loads, sys.stdin):
    queue, outcome = f"queue-{op.get('key', 0)}", "fail"
    try:
        queues = queues or Queues()
        queues.declare(queue)
        value, delivery = None, None
        if op["f"] == "enqueue":
            outcome = "info"
            queues.channel.basic_publish("", queue, str(op["value"]), pika.BasicProperties(delivery_mode=2), mandatory=True)
        elif op["f"] == "dequeue":
            # After an error, the message is not acknowledged, so it must come again. An unknown outcome would excuse its loss.
            delivery, _, body = queues.channel.basic_get(queue)
            value = int(body) if delivery else None
        report(op, type="ok", value=value)
        outcome = "reported"
        if delivery:
            queues.channel.basic_ack(delivery.delivery_tag)
    except ERRORS as error:
        if outcome != "reported":
            report(op, type=outcome, error=type(error).__name__)
        # The server delivers again what this connection has not acknowledged.
        if queues:
            with suppress(*ERRORS):
                queues.connection.close()
        queues = None
