"""The test suite of shop.yaml."""

import time
import uuid
from http.client import HTTPException
from urllib.request import urlopen


def insist(path):
    for _ in range(500):
        try:
            return urlopen(f"http://localhost:8080/{path}", b"", 3).read()
        except (OSError, HTTPException):
            time.sleep(0.5)
    raise SystemExit(126)


for _ in range(3):
    order = uuid.uuid4()
    insist(f"buy/{order}")
    time.sleep(0.7)
    found = insist(f"state/{order}")
    assert found == b"charges=1 jobs=1", found
