"""A task for procrastinate: `migrate` creates its tables, `work` runs a worker, and `serve IP PORT` submits a job for each request."""

import logging
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import procrastinate

# A job is on time if it starts within this many seconds. A report needs such jobs for longer than the worker waits between two polls.
PROMPT = 2
STREAK = 6

app = procrastinate.App(connector=procrastinate.PsycopgConnector(kwargs={"user": "postgres"}))
since = last = time.time()


def work(submitted: float) -> None:
    global since, last
    now = time.time()
    if now - min(submitted, last) > PROMPT:
        since = now
    last = now
    print(f"a job has started after {now - submitted:.2f} s{'; on time' if now - since > STREAK else ''}", flush=True)


def yearly(timestamp: int) -> None:
    pass


task = app.task(name="work")(work)
# Like most applications, this one has a periodic task. Without any, a worker notices no failure in its background (issue 1597 of procrastinate).
app.periodic(cron="0 0 1 1 *")(app.task(name="yearly")(yearly))


class Front(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        task.defer(submitted=time.time())
        self.send_response(204)
        self.end_headers()


logging.basicConfig(level=logging.WARNING)
if sys.argv[1] == "work":
    app.run_worker()
else:
    with app.open():
        if sys.argv[1] == "migrate":
            app.schema_manager.apply_schema()
        else:
            ThreadingHTTPServer((sys.argv[2], int(sys.argv[3])), Front).serve_forever()
