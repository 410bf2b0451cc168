"""What agents tell an operator: the call's id in errors and logs, a replica's name, and calls that were never sent."""

import io
import logging
import os
import pickle
import socket
import traceback
from unittest import mock

import pytest
from harness.node import poll
from harness.package import SOON, code_of, raised
from harness.serving import echo
from posthouse import BlockingAgent, Call, HandlerError
from posthouse._version import __version__


def test_error_log_and_operator_have_the_calls_id(skill, serving, cli, log):
    ids = []

    def broken(call):
        ids.append(call.id)
        raise KeyError("private words")

    error = raised(serving(broken).call, skill)
    assert [error.call_id] == ids, "the error has the handler's id"
    assert str(error) == f"runtime error: acme/{skill} has failed: KeyError: 'private words'", "its message has not"
    assert ids[0] in "".join(traceback.format_exception(error)), "its traceback has"
    assert pickle.loads(pickle.dumps(error)).call_id == ids[0], "it survives a process pool"
    assert log.has(ids[0]), "the worker logs it"
    output = str(cli("queue", "call", ids[0]))
    assert "errored" in output, "the operator finds the failure"
    assert "KeyError" not in output and "private" not in output, f"and nothing of the error: {output}"


def test_an_invalid_result_has_the_calls_id(skill, serving):
    worker = serving(lambda call: f"id {call.id}")
    job = worker.submit(skill)
    ways = {
        "call": lambda: worker.call(skill, result_type=int),
        "stream": lambda: list(worker.stream(skill, result_type=int)),
        "a handle's result": lambda: job.result(result_type=int),
        "a handle's stream": lambda: list(job.stream(result_type=int)),
    }
    for name, way in ways.items():
        error = raised(way)
        assert f"id {error.call_id}" == error.data["result"], f"invalid_result has the id: {name}"


def test_the_operator_finds_a_call_that_waited_for_the_first_worker(skill, new_agent, cli):
    error = raised(new_agent("caller").call, skill, timeout=3)
    found = error.call_id and poll(SOON, lambda: skill in str(cli("queue", "call", error.call_id)))
    assert found, error


def test_the_list_of_workers_has_names_and_versions(skill, serving, cli):
    backend = " wasm" if serving(echo, version="1.4.2").health.backend == "wasm" else ""
    with mock.patch.dict(os.environ, POSTHOUSE_WORKER_NAME="canary"):
        serving(echo, version="1.4.2")
    output = str(cli("queue", "workers", f"acme/{skill}"))
    for text in (f"worker@{socket.gethostname()}:{os.getpid()}", "canary", f"1.4.2 (posthouse {__version__}{backend})"):
        assert text in output, f"the list of workers has {text}"


@pytest.mark.own_relay
def test_only_an_unexpected_error_is_logged_with_a_traceback(relay, sandbox):
    handler = logging.StreamHandler()
    logging.getLogger("posthouse").addHandler(handler)
    sandbox.callback(logging.getLogger("posthouse").removeHandler, handler)
    agent = sandbox.enter_context(BlockingAgent(**relay.settings("failing")))

    @agent.skill("fail")
    def fail(call: Call) -> None:
        raise HandlerError("no lamps") if call.input == "deliberate" else LookupError("no lamps")

    agent.start()
    for kind, has_traceback in (("deliberate", False), ("unexpected", True)):
        handler.setStream(output := io.StringIO())
        assert code_of(agent.call, "fail", kind) == "call_failed", f"{kind}: the call fails"
        logged = [part in output.getvalue() for part in ("call id", "Error: no lamps", "Traceback")]
        assert logged == [True, True, has_traceback], f"{kind}: the id, the text and the traceback in the log"
