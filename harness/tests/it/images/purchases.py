"""The test suite of shop.yaml. With the argument `once`, it makes one purchase."""

import os
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPException
from urllib.request import urlopen

ADDRESS = os.environ["TRIBUNAL_HOST_FRONT"] if sys.argv[1:] else "localhost:8080"


def insist(path):
    for _ in range(500):
        try:
            # Python takes a response that is cut within its headers for an empty one.
            if body := urlopen(f"http://{ADDRESS}/{path}", b"", 3).read():
                return body
        except (OSError, HTTPException):
            time.sleep(0.5)
    raise SystemExit(126)


def purchase(_):
    order = uuid.uuid4()
    insist(f"paid/{order}")
    receipt = insist(f"buy/{order}")
    time.sleep(1.4)
    found = insist(f"state/{order}")
    assert found == b"charges=2 jobs=1 paid=1", found
    return receipt


receipts = list(ThreadPoolExecutor(2).map(purchase, range(1 if sys.argv[1:] else 6)))
assert len(set(receipts)) == len(receipts), "receipts=equal"
