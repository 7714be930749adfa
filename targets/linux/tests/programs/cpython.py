"""Runs tests of a module of CPython's suite, and reports them in the words of `go test -v`.

The arguments are the module, and the names of its tests unless all are to run.
"""

import os
import sys
import unittest

from test import support

# No namespace confines these: they set the clock of the machine, or open sockets to its hypervisor and its devices.
UNCONFINED = ["clock_settime", "VSOCK", "QIPCRTR", "Bluetooth", "HyperV"]


def tests_in(suite):
    for part in suite:
        yield from tests_in(part) if isinstance(part, unittest.TestSuite) else [part]


def name_of(test):
    return f"{type(test).__name__}.{test.id().rpartition('.')[2]}"


def main(module, *names):
    # Tests that need the internet, or much time, skip themselves.
    support.use_resources = []
    support.verbose = 0
    for test in tests_in(unittest.defaultTestLoader.loadTestsFromName(f"test.{module}")):
        name, result = name_of(test), unittest.TestResult()
        if names and name not in names or any(word in name for word in UNCONFINED):
            continue
        os.write(1, f"\n=== RUN {name}\n".encode())
        unittest.TestSuite([test]).run(result)

        details = "".join(text for _, text in result.errors + result.failures + result.skipped)
        outcome = "FAIL" if not result.wasSuccessful() else "SKIP" if result.skipped else "PASS"
        os.write(1, f"{details}\n--- {outcome}: {name}\n".encode(errors="replace"))

    # A test that has failed may have left threads, for which Python would wait.
    os._exit(0)


if __name__ == "__main__":
    main(*sys.argv[1:])
