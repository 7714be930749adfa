"""Counts the CPU time of the processes that a benchmark starts, also of those for which no parent waits. It needs root."""

import contextlib
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence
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


def measure(command: Sequence[str | Path], directory: str | Path) -> tuple[float, subprocess.CompletedProcess[str]]:
    """Runs a command in a directory, and returns its CPU seconds and how it has ended."""
    with own_cgroup() as group:
        ended = subprocess.run(command, cwd=directory, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        return cpu_seconds(group), ended


@contextlib.contextmanager
def example_servers() -> Iterator[Path]:
    """Builds the two servers with classic mistakes in a temporary directory."""
    with tempfile.TemporaryDirectory() as directory:
        shutil.copytree(Path(__file__).parent.parent / "targets/systems/examples/mistakes", directory, dirs_exist_ok=True)
        for server in ["raft", "commit"]:
            subprocess.run(f"cc -g -O2 {server}/*.c runtime/*.c -o {server}/server", shell=True, cwd=directory, check=True)
        yield Path(directory)
