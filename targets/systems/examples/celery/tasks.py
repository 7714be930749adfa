"""A task for Celery. As `tasks.py IP PORT`, this is a front that submits one for each request."""

import os
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from celery import Celery

app = Celery("tasks", broker=os.environ["BROKER"])
app.conf.broker_connection_retry_on_startup = True


def work(job: int) -> int:
    return job


task = app.task(work, name="work")


class Front(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        task.delay(int(self.path[1:]))
        self.send_response(204)
        self.end_headers()


if __name__ == "__main__":
    ThreadingHTTPServer((sys.argv[1], int(sys.argv[2])), Front).serve_forever()
