"""Waits for an answer of the Service `shop`, and fails if the cluster has another route than that of the tenant."""

import os
import subprocess
import time
from http.client import HTTPConnection, HTTPException

routes = subprocess.check_output(["kubectl", "get", "tcproutes", "--all-namespaces", "--output=name"])
assert len(routes.split()) == 1, routes

for _ in range(240):
    time.sleep(0.5)
    try:
        connection = HTTPConnection(os.environ["TRIBUNAL_SERVICE_SHOP"], timeout=1)
        connection.request("GET", "/")
        connection.getresponse()
        break
    except (OSError, HTTPException):
        continue
else:
    raise SystemExit("the Service has not answered")
