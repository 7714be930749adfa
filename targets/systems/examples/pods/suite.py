"""The test suite of web.yaml: for three seconds, every request to its Service must succeed."""

import os
import time
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection


def send_requests(_: int) -> None:
    end = time.monotonic() + 3
    while time.monotonic() < end:
        connection = HTTPConnection(os.environ["TRIBUNAL_SERVICE_WEB"], timeout=10)
        connection.request("GET", "/")
        assert connection.getresponse().read() == b"ok"
        connection.close()


with ThreadPoolExecutor(8) as clients:
    list(clients.map(send_requests, range(8)))
