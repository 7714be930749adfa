import os
import signal
import subprocess
import sys
import time
import urllib.request

import pytest
import tribunal


def limit():
    return urllib.request.urlopen(f"http://{os.environ['TRIBUNAL_HOST_LEDGER']}:7000/limit", timeout=5).status


def test_a_fault_lasts_as_long_as_its_block_also_if_that_fails():
    with pytest.raises(OSError), tribunal.fault("connection:refuse:clients/ledger") as fault:
        limit()
    assert limit() == 200
    assert "clients:" in fault.evidence[0] and "refused" in fault.evidence[0]


@pytest.mark.fault("request:status=429:path=/limit")
def test_a_marker_injects_its_fault():
    with pytest.raises(OSError, match="429"):
        limit()


def test_a_status_has_its_headers_and_outlasts_another_fault_of_its_kind():
    with tribunal.fault("request:status=429:path=/limit:times=9:executed=true:headers=Retry-After=2:body=Not%20now"):
        with tribunal.fault("request:lose:path=/limit:times=9"), pytest.raises(ConnectionError):
            limit()
        with pytest.raises(OSError, match="429") as refusal:
            limit()
    assert (refusal.value.headers["Retry-After"], refusal.value.read(), limit()) == ("2", b"Not now", 200)


def test_a_fault_without_effect_or_with_a_mistake_is_an_error():
    with pytest.raises(tribunal.FaultError, match="nothing"), tribunal.fault("request:lose:path=/Limit"):
        limit()
    with pytest.raises(tribunal.FaultError, match="unknown"), tribunal.fault("partitions"):
        pass


def test_the_fault_of_a_killed_test_is_repaired():
    code = "import os, tribunal\nwith tribunal.fault('connection:refuse:clients/ledger'): os.kill(os.getpid(), 9)"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == -signal.SIGKILL
    for _ in range(100):
        try:
            return limit() and None
        except OSError:
            time.sleep(0.1)
    pytest.fail("the fault is still in force")
