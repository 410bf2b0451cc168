"""`posthouse.testing.Relay`: its credentials, and what it leaves behind."""

import os
import pathlib
import subprocess
import sys
from unittest import mock

import pytest
from harness.backend import uses_websocket
from harness.node import poll
from harness.package import SOON
from posthouse import BlockingAgent
from posthouse.testing import Relay


@pytest.mark.own_relay
def test_its_credential_ignores_variables(relay, sandbox):
    other = sandbox.enter_context(Relay())
    if uses_websocket():
        other.endpoint = other.api_url
    variables = {"URL": other.api_url, "API_KEY": other.api_key, "RELAY": other.endpoint, "REGISTRY": other.registry}
    sandbox.enter_context(
        mock.patch.dict(os.environ, {f"POSTHOUSE_{name}": value for name, value in variables.items()})
    )
    line = relay.credential("pinned", "echo")

    def reaches(relay: Relay, **settings: str) -> bool:
        with BlockingAgent(**settings) as agent:
            agent.skill("echo")(lambda call: call.input)
            agent.start()
            return agent.call("echo", 1, timeout=SOON) == 1 and relay.endpoint.endswith(
                agent.connection_state().address
            )

    assert reaches(relay, credential=line), "a test relay's credential ignores variables"
    assert reaches(other, credential=line, url=other.api_url, api_key=other.api_key), "but not arguments"
    assert reaches(other, credential=str(line)), "variables override any other credential"


ORPHAN = """
import time
from posthouse.testing import Relay
with Relay() as relay:
    print(relay.pid, flush=True)
    time.sleep(60)
"""


def running(pid: int) -> bool:
    try:
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] not in "ZX"
    except OSError:
        return False


def test_it_leaves_nothing_behind(programs):
    with Relay() as relay:
        assert running(relay.pid)
    assert not os.path.exists(relay.directory)
    assert not running(relay.pid)


def test_it_does_not_outlive_a_test_that_is_killed(programs):
    with subprocess.Popen([sys.executable, "-c", ORPHAN], stdout=subprocess.PIPE) as killed:
        pid = int(killed.stdout.readline())
        killed.kill()
    assert poll(10, lambda: not running(pid))
