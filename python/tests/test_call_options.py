"""Each option of a call takes effect in `call`, `stream` and `submit`, of both kinds of agent."""

import asyncio
import threading
import time

import pytest
from harness.node import poll
from harness.package import SOON, code_of
from posthouse import Agent, BlockingAgent

WEEK = 7 * 86_400


@pytest.fixture(params=["call", "stream", "submit"])
def method(request):
    return request.param


@pytest.fixture(params=[Agent, BlockingAgent])
def ask(request, method, skill, settings, new_agent):
    """`ask(value, **options)` makes a call in one of the six ways, and returns its result."""

    def ask_blocking(value=None, **options):
        answer = getattr(caller, method)(skill, value, **options)
        if method == "stream":
            (answer,) = answer
        return answer.result(options.get("wait")) if method == "submit" else answer

    async def ask_async(value, options):
        answer = getattr(caller, method)(skill, value, **options)
        if method == "stream":
            (part,) = [part async for part in answer]
            return part
        answer = await answer
        return await answer.result(options.get("wait")) if method == "submit" else answer

    if request.param is BlockingAgent:
        caller = new_agent("caller")
        yield ask_blocking
        return
    with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
        caller = runner.run(Agent(**settings("caller")).open())
        yield lambda value=None, **options: runner.run(ask_async(value, options))
        runner.run(caller.close())


@pytest.mark.quick
def test_the_handler_sees_request_deadline_affinity_and_group(serving, skill, ask, method):
    calls = []
    serving(lambda call: calls.append(call) or call.deadline - time.monotonic())
    default = 3_600 if method == "submit" else 60
    assert default - SOON < ask("plain") <= default + 1
    assert 500 - SOON < ask("near", timeout=500, affinity="a") <= 501
    assert WEEK - SOON < ask("ordered", timeout=None, group="g") <= WEEK + 1
    seen = [(call.input, call.affinity, call.group) for call in calls]
    assert seen == [("plain", None, None), ("near", "a", None), ("ordered", None, "g")]
    assert len({call.id for call in calls}) == 3
    for call in calls:
        assert (call.skill, call.attempt, call.is_last_attempt, call.is_cancelled) == (f"acme/{skill}", 1, False, False)
        assert (call.caller.name, call.caller.tenant, call.caller.is_verified) == ("caller", "acme", False)


def test_only_calls_with_one_key_are_one_call(serving, ask):
    runs = []
    serving(lambda call: runs.append(call.input) or len(runs))
    assert [ask("a", key="k"), ask("b", key="k"), ask("a", key="k", strict_key=True)] == [1, 1, 1]
    assert code_of(ask, "b", key="k", strict_key=True) == "key_reused"
    assert code_of(ask, b"a", key="k", strict_key=True) == "key_reused"
    assert [ask("a", key="K"), ask("a"), ask("a")] == [2, 3, 4]


def test_the_end_of_a_wait_leaves_a_call_with_a_key_running(serving, ask):
    calls = []
    may_end = threading.Event()
    serving(lambda call: call.input or calls.append(call) or may_end.wait(SOON))
    ask("connects")
    assert code_of(ask, key="k", wait=0.3) == "timeout"
    assert poll(SOON, lambda: calls)
    may_end.set()
    assert ask(key="k") is True
    assert [call.is_cancelled for call in calls] == [False]
