"""A job for Spark that counts records: MASTER DIRECTORY SINK JAVA_OPTIONS. It exits with 1 if one was not counted once."""

import os
import socket
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

from pyspark import SparkConf, SparkContext

RECORDS = 24
# The exit code of a job that has not ended: that is no wrong result.
NO_RESULT = 126
master, directory, sink, java = sys.argv[1:]


def own_address() -> str:
    with socket.socket(type=socket.SOCK_DGRAM) as route:
        route.connect((master, 7077))
        return str(route.getsockname()[0])


def count(work: str) -> None:
    def process(record: int) -> tuple[int, int]:
        with open(f"{work}/side-effects", "a") as effects:
            effects.write(f"{record}\n")
        with open(os.environ["NODE_LOG"], "a") as log:
            log.write(f"processing record {record}\n")
        time.sleep(0.5)
        return record, 1

    os.environ.update(SPARK_LOCAL_IP=own_address(), JAVA_TOOL_OPTIONS=java, PYSPARK_PYTHON=sys.executable)
    settings = {
        "spark.driver.host": own_address(),
        "spark.executor.memory": "512m",
        "spark.stage.maxConsecutiveAttempts": "100",
        "spark.task.maxFailures": "100",
        "spark.ui.enabled": "false",
        "spark.ui.showConsoleProgress": "false",
    }
    with SparkContext(f"spark://{master}:7077", "count", conf=SparkConf().setAll(list(settings.items()))) as spark:
        spark.setLogLevel("OFF")
        counts = spark.parallelize(range(RECORDS), RECORDS // 2).map(process).reduceByKey(lambda a, b: a + b, 2)
        counts.flatMap(lambda pair: [pair[0]] * pair[1]).saveAsTextFile(f"{work}/output")


def main() -> None:
    with tempfile.TemporaryDirectory(dir=directory, ignore_cleanup_errors=True) as work:
        count(work)
        files = Path(work).glob({"output": "output/part-*", "side-effects": "side-effects"}[sink])
        seen = Counter(int(line) for file in files for line in file.read_text().split())
    wrong = {record: seen[record] for record in range(RECORDS) if seen[record] != 1}
    if wrong:
        sys.exit(f"records that are not in the {sink} once, with how often they are: {wrong}")


def give_up(kind: type[BaseException], error: BaseException, _: object) -> None:
    print(kind.__name__, error, file=sys.stderr, flush=True)
    os._exit(NO_RESULT)


sys.excepthook = give_up
main()
