"""Counts the CPU time of the processes that a benchmark starts, also of those for which no parent waits. It needs root."""

import contextlib
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path


@contextlib.contextmanager
def own_cgroup() -> Iterator[Path]:
    """Moves this script into a new cgroup, which counts the CPU time of all processes that it starts."""
    mount = next(line.split()[1] for line in Path("/proc/mounts").read_text().splitlines() if line.split()[2] == "cgroup2")
    parent = Path(mount + Path("/proc/self/cgroup").read_text().rpartition("0::")[2].strip())
    group = Path(tempfile.mkdtemp(prefix="benchmark-", dir=parent))
    try:
        (group / "cgroup.procs").write_text("0")
        yield group
    finally:
        (parent / "cgroup.procs").write_text("0")
        # The wardens of the runs outlast them for a moment.
        for _ in range(100):
            if (group / "cgroup.procs").read_text():
                time.sleep(0.1)
        with contextlib.suppress(OSError):
            group.rmdir()


def cpu_seconds(group: Path) -> float:
    return int((group / "cpu.stat").read_text().partition("usage_usec ")[2].split()[0]) / 1e6
