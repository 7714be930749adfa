"""`node.py DATA MEND IP PEER...` serves sets of numbers. `POST /KEY/VALUE` adds one, and `GET /KEY` reads a set through the log."""

import json
import random
import sys
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from pysyncobj import SyncObj, SyncObjConf, SyncObjException, replicated

data, mend, ip, *peers = sys.argv[1:]


class Sets(SyncObj):  # type: ignore[misc]
    def __init__(self) -> None:
        files = {"journalFile": f"{data}/journal", "fullDumpFile": f"{data}/dump"}
        options = SyncObjConf(**files, logCompactionMinEntries=30, connectionRetryTime=0.5, autoTick=True)
        super().__init__(f"{ip}:7001", [f"{peer}:7001" for peer in peers], options)
        # With the ballast, a snapshot is sent in several pieces.
        self.__dict__.setdefault("ballast", random.Random(0).randbytes(200_000))

    @replicated  # type: ignore[untyped-decorator]
    def execute(self, key: str, *added: str) -> list[int]:
        elements: list[int] = self.__dict__.setdefault("sets", {}).setdefault(key, [])
        elements.extend(map(int, added))
        return [] if added else list(elements)

    def _SyncObj__onMessageReceived(self, node: Any, message: dict[str, Any]) -> None:
        if "pieces" in mend and "serialized" in message:
            # The log of this node has not been compared with that of the leader, so nothing in it is known to be committed.
            message["commit_index"] = 0
        super()._SyncObj__onMessageReceived(node, message)

    def _SyncObj__loadDumpFile(self, clearJournal: bool) -> None:
        if "journal" in mend and not clearJournal:
            # The node may have stopped before it removed the entries that the dump replaces.
            with suppress(OSError):
                self._SyncObj__deleteEntriesTo(self._SyncObj__serializer.deserialize()[2][1])
        super()._SyncObj__loadDumpFile(clearJournal)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        try:
            is_probe = self.path == "/leader"
            status, result = 200, sets._isLeader() if is_probe else sets.execute(*self.path.split("/")[1:], sync=True, timeout=10)
        except SyncObjException as error:
            status, result = 500, error.errorCode

        with suppress(ConnectionError):
            self.send_response_only(status)
            self.end_headers()
            self.wfile.write(json.dumps(result).encode())

    do_POST = do_GET


sets = Sets()
ThreadingHTTPServer.request_queue_size = 64
ThreadingHTTPServer((ip, 7000), Handler).serve_forever()
