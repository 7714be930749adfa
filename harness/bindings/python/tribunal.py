"""Injects faults from a test that runs under `tribunal up`. This module is also a plugin for pytest.

    with tribunal.fault("partition:app/db"):
        assert buy().status == 503

The manual describes it in docs/reference/scenarios.md.
"""

from __future__ import annotations

import json
import os
import socket
from collections.abc import Generator, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from typing import Any


class FaultError(Exception):
    """A fault was refused, had no effect, or could not be repaired."""


@dataclass
class Fault:
    """The results of faults. That of a fault which needs traffic may be known only after the block."""

    evidence: list[str] = field(default_factory=list)
    """What shows that each fault, and then each repair, took effect."""

    def _receive(self, lines: Iterator[str]) -> list[str]:
        """Reads one group of results, and returns those that are no success."""
        problems: list[str] = []
        for response in map(json.loads, lines):
            result = response["result"]
            if result == "done":
                return problems
            if result == "installed":
                self.evidence.append(f"{response['fault']}: {response['evidence']}")
            elif result != "waiting":
                problems.append(response.get("error") or f"{response['fault']}: {result}: {response['evidence']}")
        return [*problems, "the cluster has ended"]


@contextmanager
def fault(*faults: str, required: bool = True) -> Iterator[Fault]:
    """Injects faults, written as for --nemesis, and repairs them after the block or when this process ends.

    Raises FaultError if one is refused or, unless `required` is false, has had no effect by the end of the block.
    """
    address = os.environ.get("TRIBUNAL_SOCKET")
    if not address:
        raise FaultError("there is no cluster: run the tests as in `tribunal up system.toml -- pytest`")

    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(address)
        connection.sendall(json.dumps({"faults": faults}).encode() + b"\n")
        with connection.makefile(encoding="utf-8") as lines:
            results = Fault()
            try:
                _raise(results._receive(lines))
                yield results
            finally:
                connection.shutdown(socket.SHUT_WR)
                problems = results._receive(lines)
    _raise(problems if required else [])


def _raise(problems: list[str]) -> None:
    if problems:
        raise FaultError("; ".join(problems))


def pytest_configure(config: Any) -> None:
    config.addinivalue_line("markers", "fault(*faults, required=True): inject these faults of Tribunal during the test")


def pytest_pyfunc_call(pyfuncitem: Any) -> Generator[None, object, object]:
    """Runs a test under the faults of its markers. Its fixtures are set up and torn down without them."""
    with ExitStack() as stack:
        for marker in pyfuncitem.iter_markers("fault"):
            stack.enter_context(fault(*marker.args, **marker.kwargs))
        return (yield)


# This is what `pytest.hookimpl(wrapper=True)` does. The module must also work where pytest is missing.
pytest_pyfunc_call.__dict__["pytest_impl"] = {"wrapper": True}
