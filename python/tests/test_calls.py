"""Calls: values, addresses, traces, and the space that calls take."""

import asyncio
import functools
import io
import os
import socket
import subprocess
import sys
import time

import pytest
from harness.backend import is_module
from harness.node import poll
from harness.package import SOON, code_of, raised
from harness.serving import echo
from posthouse import Agent, PosthouseError, Retry, RetryPolicy, TransportError

MIB = 1 << 20


@pytest.mark.optimised
def test_values_come_back_as_they_were_and_free_their_space(skill, new_agent, serving, cli, show_queue):
    serving(echo)
    caller = new_agent("caller")
    sent = ["tëxt\0", b"\xff\0", "", b"", None, 0, {"a": [1, 2.5]}, [], "é" * (3 * MIB), os.urandom(9 * MIB)]
    assert [caller.call(skill, one) for one in sent] == sent, "each value comes back as it was"
    assert caller.call(skill, io.BytesIO(b"x" * (MIB + 1))) == b"x" * (MIB + 1), "a file is sent in parts"
    assert code_of(caller.call, skill, bytes(65 * MIB), timeout=150) == "too_large"
    assert poll(SOON, lambda: show_queue()["bytes"] < 32 << 10, 0.3), f"finished calls free their space: {show_queue()}"
    show_log = functools.partial(cli, "channel", "show", f"acme/{skill}")
    assert poll(SOON, lambda: show_log()["bytes"] < 5 * MIB, 0.3), f"also in the log's channel: {show_log()}"
    assert cli("channel", "tail", f"acme//{skill}") == 2, "nobody reads a queue's log as a channel"


def test_a_bad_request_name_or_key_is_refused(skill, serving):
    worker = serving(echo)
    assert code_of(worker.call, skill, object()) == "TypeError"
    assert code_of(worker.call, "acme/a b", 1) == "bad_request"
    assert code_of(worker.call, skill, 1, key="") == "ValueError"
    assert code_of(worker.call, skill, 1, key="a\0b") == "ValueError"
    assert code_of(worker.skill, echo) == "TypeError"


async def test_a_mistyped_skill_is_named_in_the_log_while_its_call_waits(settings, log):
    async with Agent(**settings("caller")) as caller:
        waiting = asyncio.create_task(caller.call("acme/mistyped"))
        assert await asyncio.to_thread(poll, 10, lambda: log.has("first worker of acme/mistyped"))
        waiting.cancel()


def test_the_registry_has_the_name_to_call(skill, serving, new_agent):
    serving(echo, description="says it back")
    found = new_agent("caller").discover(skill)
    assert [one.skills[0].tags for one in found] == [{"posthouse.queue": f"acme/{skill}"}]


def test_the_handler_runs_in_its_callers_trace(skill, new_agent, serving):
    from opentelemetry import trace

    serving(lambda call: f"{trace.get_current_span().get_span_context().trace_id:x} {call.tracestate}")
    context = trace.SpanContext(0xABC, 1, True, trace.TraceFlags(1), trace.TraceState([("a", "b")]))
    with trace.use_span(trace.NonRecordingSpan(context)):
        assert new_agent("caller").call(skill) == "abc a=b"


def test_one_address_with_queues_is_enough(relay, sandbox, skill, new_agent, serving, monkeypatch):
    if is_module():
        # The gRPC port has no WebSocket, so the module takes the port of the token API.
        for addresses in (f"{relay.grpc_url},{relay.api_url}", relay.grpc_url):
            agent = serving(echo, agent_changes={"relay": addresses, "nearest": False})
            assert agent.call(skill, "hello", timeout=SOON) == "hello"
        return
    # The HTTP port has queues only over WebSocket.
    monkeypatch.setenv("POSTHOUSE_CARRIER", "http2")
    wrong, right = relay.api_url, relay.grpc_url
    mixed = serving(echo, agent_changes={"relay": f"{wrong},{right}", "registry": relay.registry})
    assert mixed.call(skill, "hello", timeout=SOON) == "hello", "one address with queues is enough"
    closed = sandbox.enter_context(socket.socket())
    closed.bind(("127.0.0.1", 0))
    patient = new_agent("patient", relay=f"{wrong},http://127.0.0.1:{closed.getsockname()[1]}", nearest=False)
    assert code_of(lambda: patient.call(skill, timeout=1)) == "timeout", "a call waits for one that is down"
    lost = new_agent("lost", relay=f"{wrong},{wrong}", nearest=False)
    assert code_of(lambda: lost.call(skill, timeout=SOON)) == "unimplemented", "with none a call says so"
    adaptable = new_agent("adaptable", relay=wrong, nearest=False, carrier="auto")
    assert adaptable.call(skill, "hello", timeout=SOON) == "hello", "unless it may fall back"


@pytest.mark.own_relay({"retention.messages": 2, "retention.age": "1s"})
def test_stored_calls_outlast_quota_and_retention_but_not_their_tenant(skill, new_agent, serving, cli):
    serving(echo).close()
    caller = new_agent("caller")
    for number in range(20):
        caller.submit(skill, bytes(100_000), key=str(number))
    cli("tenant", "quota", "acme", "--stored", "1MiB")
    full = poll(SOON, lambda: code_of(caller.submit, skill, key=os.urandom(8).hex()) == "quota_exceeded", 0.3)
    assert full, "a full tenant makes no new calls"
    time.sleep(2.5)
    serving(lambda call: len(call.input or ""))
    results = [caller.call(skill, key=str(number)) for number in range(20)]
    assert results == [100_000] * 20, "its open ones are answered, whatever the retention"
    cli("tenant", "delete", "acme", "--yes")
    assert poll(SOON, lambda: cli("channel", "ls") == [], 0.3), "a deleted tenant's queue is erased"
    assert cli("queue", "ls") == [], "and not listed"


def test_bad_options_are_refused(skill, serving):
    worker = serving(echo)
    submit = functools.partial(code_of, worker.submit, skill)
    offer = functools.partial(code_of, worker.skill, "other")
    policy = functools.partial(code_of, RetryPolicy)
    wanted = {
        "ValueError": [
            submit(group=""),
            submit(affinity="a\0b"),
            submit(wait=float("nan")),
            code_of(worker.handle, skill, ""),
            offer(attempt_timeout=0),
            policy(factor=0.5),
            policy(initial=60),
        ],
        "TypeError": [submit(group=7), submit(delay="1"), offer(retry=OSError), offer(on_stop=1), policy(on=OSError())],
        "bad_request": [submit(group="a", affinity="b"), submit(delay=8 * 86_400), submit(group="x" * 2000)],
    }
    for code, found in wanted.items():
        assert found == [code] * len(found), f"bad input raises {code}"
    refusals = [raised(Retry, "1"), raised(worker.handle(skill, "k").status, wait="1")]
    assert [str(error).split()[0] for error in refusals] == ["after", "wait"], "the error names the argument"


@pytest.mark.quick
async def test_concurrent_calls_get_their_own_results(skill, settings):
    async def double(call):
        await asyncio.sleep(call.input % 3 / 100)
        return 2 * call.input

    async with Agent(**settings("worker")) as worker, Agent(**settings("caller")) as caller:
        worker.skill(skill)(double)
        await worker.start()
        results = await asyncio.gather(*(caller.call(skill, number, timeout=SOON) for number in range(50)))
    assert results == list(range(0, 100, 2))


def test_payloads_arrive_whole_at_the_boundaries_of_pieces(skill, serving):
    worker = serving(echo)
    for boundary in (1 << 10, 16 << 10, MIB, 2 * MIB):
        for size in (boundary - 1, boundary, boundary + 1):
            sent = os.urandom(size)
            assert worker.call(skill, sent, timeout=SOON) == sent, size
    assert [worker.call(skill, kind(b"ab")) for kind in (bytearray, memoryview)] == [b"ab", b"ab"]


def test_max_input_is_the_largest_request_in_memory(skill, serving):
    worker = serving(lambda call: len(call.input), max_input=1000)
    assert worker.call(skill, bytes(1000)) == 1000
    assert code_of(worker.call, skill, bytes(1001)) == "too_large"
    assert code_of(worker.call, skill, iter([bytes(600)] * 2)) == "too_large"


@pytest.mark.quick
async def test_cancelling_a_task_cancels_its_call_unless_that_has_a_key(skill, settings, serving, gate):
    serving(gate.handle)
    async with Agent(**settings("caller")) as caller:
        for number, key in enumerate(["k", None], 1):
            task = asyncio.create_task(caller.call(skill, key=key))
            await asyncio.to_thread(gate.wait_for, number)
            task.cancel()
        keyed, plain = gate.calls
        assert await asyncio.to_thread(poll, 10, lambda: plain.is_cancelled)
        assert (await caller.handle(skill, "k").status()).state == "running"
        assert [await caller.cancel(skill, key) for key in ("k", "unknown")] == [True, False]
        assert poll(10, lambda: keyed.is_cancelled)


async def test_closing_the_caller_cancels_its_call(skill, settings, serving, gate):
    serving(gate.handle)
    async with Agent(**settings("caller")) as caller:
        task = asyncio.create_task(caller.call(skill))
        call = await asyncio.to_thread(gate.wait_for)
    with pytest.raises(PosthouseError) as caught:
        await task
    assert caught.value.code == "closed"
    # After 15 s the relay would cancel the call by itself.
    assert poll(10, lambda: call.is_cancelled)


@pytest.mark.parametrize("limit", ["timeout", "wait"])
def test_a_plain_call_and_its_handler_end_at_the_limit(skill, serving, gate, limit):
    worker = serving(gate.handle)
    began = time.monotonic()
    with pytest.raises(TransportError) as caught:
        worker.call(skill, **{limit: 1.5})
    assert caught.value.code == "timeout"
    assert 1.4 < time.monotonic() - began < 10
    assert poll(10, lambda: gate.wait_for().is_cancelled)


async def test_a_call_waits_for_the_first_worker(skill, settings, serving):
    async with Agent(**settings("caller")) as caller:
        task = asyncio.create_task(caller.call(skill, "early", timeout=SOON))
        await asyncio.sleep(0.3)
        serving(echo)
        assert await task == "early"


def test_the_relay_cancels_the_plain_call_of_a_killed_caller_but_not_its_job(sandbox, skill, settings, serving, gate):
    serving(gate.handle)
    program = f"""
import posthouse
with posthouse.BlockingAgent(**{settings("caller")!r}) as agent:
    agent.submit({skill!r})
    agent.call({skill!r}, timeout=600)
"""
    caller = sandbox.enter_context(subprocess.Popen([sys.executable, "-c", program]))
    sandbox.callback(caller.kill)
    plain = gate.wait_for(2)
    caller.kill()
    assert not poll(3, lambda: plain.is_cancelled), "a caller has time to reconnect"
    assert poll(15 + SOON, lambda: plain.is_cancelled)
    assert not gate.calls[0].is_cancelled
