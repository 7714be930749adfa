"""A job for Spark that counts records.

`IP PORT serve MASTER DIRECTORY SINK` is the driver, which runs the job for each request.
`IP PORT` makes one request, and exits with 1 if a record was not counted once.
"""

import json
import os
import socket
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path
from typing import Any

from py4j.protocol import Py4JJavaError

RECORDS = 24
# The exit code of a job that has not ended: that is no wrong result.
NO_RESULT = 126
# A driver that was killed while it was cut off has not closed its connection, so a request is repeated after this many seconds.
PATIENCE = 240
REQUEST = "count\n"
address = (sys.argv[1], int(sys.argv[2]))


def count(spark: Any, work: str, sink: str) -> dict[int, int]:
    """Runs the job, and returns the records that are not in the sink once."""

    def process(record: int) -> tuple[int, int]:
        with open(f"{work}/side-effects", "a") as effects:
            effects.write(f"{record}\n")
        with open(os.environ["NODE_LOG"], "a") as log:
            log.write(f"processing record {record}\n")
        time.sleep(0.5)
        return record, 1

    counts = spark.parallelize(range(RECORDS), RECORDS // 2).map(process).reduceByKey(lambda a, b: a + b, 2)
    counts.flatMap(lambda pair: [pair[0]] * pair[1]).saveAsTextFile(f"{work}/output")

    files = Path(work).glob({"output": "output/part-*", "side-effects": "side-effects"}[sink])
    seen = Counter(int(line) for file in files for line in file.read_text().split())
    return {record: seen[record] for record in range(RECORDS) if seen[record] != 1}


def answer(spark: Any, directory: str, sink: str) -> tuple[int, str]:
    """Returns the exit code and the message for one request."""
    try:
        with tempfile.TemporaryDirectory(dir=directory, ignore_cleanup_errors=True) as work:
            wrong = count(spark, work, sink)
    except Py4JJavaError as error:
        return NO_RESULT, str(error)
    if wrong:
        return 1, f"records that are not in the {sink} once, with how often they are: {wrong}"
    return 0, f"each record is in the {sink} once"


def register(master: str) -> Any:
    """Returns the context of a new application. Spark waits only a minute for a master, which a fault may keep down for longer."""
    # This import takes most of a second, and a request does not need it.
    from pyspark import SparkConf, SparkContext

    os.environ["PYSPARK_PYTHON"] = sys.executable
    settings = {
        "spark.driver.host": address[0],
        "spark.executor.memory": "512m",
        "spark.stage.maxConsecutiveAttempts": "100",
        "spark.task.maxFailures": "100",
        "spark.ui.enabled": "false",
        "spark.ui.showConsoleProgress": "false",
    }
    while True:
        try:
            return SparkContext(master, "count", conf=SparkConf().setAll(list(settings.items())))
        except Py4JJavaError as error:
            print("the application was not registered:", error, file=sys.stderr)
            time.sleep(1)


def serve(master: str, directory: str, sink: str) -> None:
    spark = register(master)
    listener = socket.create_server(address)
    while True:
        try:
            with listener.accept()[0] as connection, connection.makefile("rw") as lines:
                connection.settimeout(PATIENCE)
                # A probe connects without a request.
                if lines.readline() == REQUEST:
                    print(json.dumps(answer(spark, directory, sink)), file=lines)
        except OSError as error:
            print("a request was given up:", error, file=sys.stderr)


def request() -> int:
    """Asks for a job until the driver answers, or until the timeout of the check ends this program."""
    while True:
        try:
            with socket.create_connection(address, PATIENCE) as connection:
                connection.sendall(REQUEST.encode())
                code, message = json.loads(connection.makefile().readline())
        except (OSError, ValueError):
            time.sleep(1)
        else:
            print(message, file=sys.stderr)
            return int(code)


if sys.argv[3:4] == ["serve"]:
    serve(*sys.argv[4:])
sys.exit(request())
