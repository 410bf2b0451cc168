"""A user's results in the gateway's memory, and the responses after which a client would repeat a call."""

import asyncio
from unittest import mock

import pytest
from harness.package import SOON
from posthouse import PosthouseError
from posthouse._backend import frames
from posthouse._calls.calls import CallOptions
from posthouse._calls.payload import PENDING
from posthouse._calls.port import Exchange
from posthouse.integrations._gateway.plain import front
from posthouse.integrations._gateway.plain.call_request import Preferences
from posthouse.integrations._gateway.plain.jobs import Job
from posthouse.integrations._gateway.plain.results import TurnReader
from posthouse.integrations._gateway.problems import Problem
from posthouse.integrations._gateway.user_agent import UserCalls

MEBIBYTE = bytes(1 << 20)


def arrived(mebibytes):
    exchange = Exchange(mock.Mock(), 1)
    for left in reversed(range(mebibytes)):
        form = frames.FORM_BYTES | (frames.FORM_CONTINUED if left else 0)
        exchange.receive(mock.Mock(code=frames.EVENT_PIECE, fields=b"", data=MEBIBYTE, form=form, is_last=not left))
    return exchange


async def test_a_large_result_that_arrives_at_once_waits_for_its_turn():
    turns = asyncio.Semaphore(0)
    reader = TurnReader(arrived(3), 4 << 20, turns)
    assert reader.poll(gathers=True) is PENDING
    turns.release()
    assert len(await reader.whole()) == 3 << 20 and turns.locked()


async def test_an_idle_stream_has_no_turn():
    turns = asyncio.Semaphore(1)
    exchange = Exchange(mock.Mock(), 1)
    form = frames.FORM_BYTES | frames.FORM_STREAMED
    exchange.receive(mock.Mock(code=frames.EVENT_PIECE, fields=b"", data=MEBIBYTE, form=form, is_last=False))
    reader = TurnReader(exchange, 4 << 20, turns)
    assert await reader.next() == MEBIBYTE and turns.locked()
    reader.change()
    assert not turns.locked()


async def test_a_user_loses_the_largest_of_too_many_unread_results():
    exchanges = [arrived(size) for size in (1, 70, 60, 100)]
    port = mock.Mock(begin=mock.Mock(side_effect=exchanges))
    alice, bob = (UserCalls(None, port, mock.AsyncMock(), user) for user in ("alice", "bob"))
    for calls in (alice, alice, alice, bob):
        await calls.follow(frames.MODE_COLLECT, "acme/bulk", "key", None)
    async with asyncio.timeout(SOON):
        while not exchanges[1].error:
            await asyncio.sleep(0.01)
    assert [bool(one.poll()) for one in exchanges] == [True, False, True, True]


@pytest.mark.parametrize("code", ["unavailable", "rate_limited", "overloaded"])
async def test_no_response_invites_the_repetition_of_a_stored_job(code, monkeypatch):
    monkeypatch.setattr(front, "_payload", mock.AsyncMock())
    job = mock.AsyncMock(url="/job")
    job.status.side_effect = PosthouseError("", code)
    with pytest.raises(Problem) as raised:
        await front._run_job(job, CallOptions(1), Preferences(True, 0), False)
    assert (raised.value.status, raised.value.headers) == (504, {"Location": "/job"})


@pytest.mark.parametrize("action", ["status", "answer", "cancel", "erase"])
async def test_a_silent_relay_does_not_read_as_the_jobs_deadline(action):
    visit = mock.MagicMock(skill="acme/refund")
    visit.request.body = mock.AsyncMock(return_value=b'{"question": "1", "value": true}')
    visit.agent.handle.return_value.status = mock.AsyncMock()
    setattr(visit.agent.handle.return_value, action, mock.AsyncMock(side_effect=PosthouseError("silence", "timeout")))
    with pytest.raises(PosthouseError) as raised:
        await getattr(Job(visit, "a" * 32), action)()
    problem = Problem.of(raised.value)
    assert problem.status == 503 and "Retry-After" in problem.headers
