"""A call whose request and result are one piece each makes few objects, and behaves like any other."""

import asyncio
import time
from unittest import mock

import pytest
from harness.package import SOON
from harness.serving import echo
from posthouse import Agent, PosthouseError
from posthouse._backend.events import HEAD
from posthouse._calls.payload import Reader
from posthouse._calls.port import Exchange, Port


def spy_on_constructor(kind):
    return mock.patch.object(kind, "__init__", autospec=True, side_effect=kind.__init__)


@pytest.mark.parametrize("options", [{}, {"key": "one"}, {"user": "ada", "group": "team"}])
def test_a_small_call_has_no_exchange_and_no_reader_at_its_caller(skill, serving, options):
    agent = serving(echo)
    agent.call(skill, timeout=SOON)
    with spy_on_constructor(Exchange) as exchanges, spy_on_constructor(Reader) as readers:
        assert agent.call(skill, {"a": 1}, timeout=SOON, **options) == {"a": 1}
    # The handles of leases are negative.
    assert [one.args[2] < 0 for one in exchanges.call_args_list] == [True]
    assert [one.args[1].handle < 0 for one in readers.call_args_list] == [True]


async def test_a_request_may_arrive_after_its_lease(skill, settings):
    receive = Port.receive

    def receive_slowly(port, frames):
        end = 0
        while end < len(frames):
            start = end
            _, field_bytes, data_bytes, *_ = HEAD.unpack_from(frames, start)
            end += HEAD.size + field_bytes + data_bytes
            events.put_nowait((port, frames[start:end]))

    async def hand_out():
        while True:
            receive(*await events.get())
            await asyncio.sleep(0.01)

    events = asyncio.Queue()
    handing_out = asyncio.create_task(hand_out())
    with mock.patch.object(Port, "receive", receive_slowly):
        async with Agent(**settings("slow")) as agent:
            agent.skill(skill)(echo)
            await agent.start()
            assert await agent.call(skill, "text", timeout=SOON) == "text"
    handing_out.cancel()


def test_the_deadline_counts_from_the_arrival_and_a_loaded_request_has_no_parts(skill, serving):
    async def answer(call):
        began = time.monotonic()
        await asyncio.sleep(0.5)
        return [call.deadline - began, [part async for part in call.parts()]]

    seconds, parts = serving(answer).call(skill, b"request", timeout=SOON)
    assert 0 < seconds <= SOON and parts == []


async def test_a_cancelled_call_is_given_up_and_a_close_fails_the_waiting_ones(skill, settings, serving, gate):
    serving(gate.handle)
    async with Agent(**settings("caller")) as agent:
        cancelled, waiting = (asyncio.create_task(agent.call(f"acme/{skill}", name)) for name in ("a", "b"))
        await asyncio.to_thread(gate.wait_for, 2)
        cancelled.cancel()
        async with asyncio.timeout(SOON):
            while [call.input for call in gate.calls if call.is_cancelled] != ["a"]:
                await asyncio.sleep(0.01)
    with pytest.raises(PosthouseError) as raised:
        await waiting
    assert raised.value.code == "closed"
