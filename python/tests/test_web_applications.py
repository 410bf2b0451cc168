"""What a web application needs of the SDK: few threads, heartbeats, and a partner in its tests."""

import asyncio
import sys
import threading
import weakref
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import pytest
from harness.node import poll
from harness.package import SOON, code_of, raised
from posthouse import BlockingAgent
from posthouse._calls.thread_pool import Ending, ThreadPool


def test_a_thread_is_idle_before_its_work_is_reported():
    pool = ThreadPool()
    threads = []
    done = threading.Event()

    def work():
        threads.append(threading.current_thread())
        return Ending(done.set if len(threads) == 200 else lambda: pool.run(work))

    pool.run(work)
    assert done.wait(SOON) and len(set(threads)) == 1


def test_an_idle_thread_holds_nothing():
    class Request:
        pass

    request = Request()
    held = weakref.ref(request)
    ThreadPool(idle_seconds=2 * SOON).run(lambda request=request: Ending(lambda: request))
    del request
    assert poll(SOON, lambda: held() is None)


def test_an_idle_thread_ends_and_gets_no_more_work():
    pool = ThreadPool(idle_seconds=0.01)
    threads = []
    for count in (1, 2):
        pool.run(lambda: Ending(lambda: threads.append(threading.current_thread())))
        assert poll(SOON, lambda count=count: len(threads) == count and not threads[-1].is_alive())


def test_plain_handlers_reuse_their_threads(skill, serving):
    threads = set()
    agent = serving(lambda call: threads.add(threading.current_thread()), concurrency=4)
    with ThreadPoolExecutor(8) as callers:
        list(callers.map(lambda _: agent.call(skill, timeout=SOON), range(100)))
    # Other tests' threads may become idle meanwhile.
    assert len(threads) <= 8


def test_a_handler_does_not_find_the_closed_loop_of_an_earlier_one(skill, serving):
    def handler(call):
        try:
            loop = asyncio.get_event_loop()
        except RuntimeError:
            asyncio.set_event_loop(loop := asyncio.new_event_loop())
        assert not loop.is_closed()
        loop.close()

    agent = serving(handler)
    assert [agent.call(skill, timeout=SOON) for _ in range(3)] == [None] * 3


def test_a_failed_handler_leaves_no_transaction_to_the_next(skill, serving):
    local = threading.local()

    def handler(call):
        local.rows = [*getattr(local, "rows", []), call.input]
        if call.input == "bad":
            raise ValueError
        return local.rows

    agent = serving(handler)
    assert code_of(agent.call, skill, "bad") == "call_failed"
    assert agent.call(skill, "good", timeout=SOON) == ["good"]


def test_the_parts_of_a_plain_handler_are_made_in_its_thread(skill, serving):
    # With eight idle threads, parts that were made apart from their handler would get another one.
    together = threading.Barrier(8)

    def handler(call):
        thread = threading.current_thread()
        together.wait(SOON)
        return (thread is threading.current_thread() for _ in range(2))

    agent = serving(handler)
    with ThreadPoolExecutor(8) as callers:
        assert list(callers.map(lambda _: agent.call(skill, timeout=SOON), range(40))) == [[True, True]] * 40


@pytest.mark.parametrize("is_configured", [True, False])
def test_django_loses_the_connections_that_have_failed(skill, serving, is_configured):
    connection = mock.Mock()

    def handler(call):
        connection.errors_occurred = call.input == "caught"
        if call.input == "raised":
            raise ValueError

    modules = {
        "django.conf": mock.Mock(settings=mock.Mock(configured=is_configured)),
        "django.db": mock.Mock(Error=OSError, connections=mock.Mock(all=lambda: [connection])),
    }
    agent = serving(handler)
    closes = []
    with mock.patch.dict(sys.modules, modules):
        for request in ("well", "caught", "raised"):
            raised(agent.call, skill, request)
            closes.append(connection.close.call_count)
    assert closes == ([0, 1, 2] if is_configured else [0, 0, 0])


def test_heartbeats_fill_the_silences_and_lose_no_event(skill, serving):
    may_go_on = threading.Event()

    def handler(call):
        yield "first"
        may_go_on.wait(SOON)
        yield from range(30)

    job = serving(handler).submit(skill)
    events = job.events(wait=SOON, heartbeat=0.01)
    assert next(filter(None, events)).value == "first"
    assert [next(events), next(events)] == [None, None]
    may_go_on.set()
    assert [one.value for one in events if one] == list(range(30))
    with pytest.raises(ValueError, match="heartbeat"):
        job.events(heartbeat=0)


def test_a_reader_that_leaves_after_a_heartbeat_ends_its_exchange(skill, serving, gate):
    agent = serving(gate.handle)
    events = agent.submit(skill).events(heartbeat=0.01)
    assert next(events) is None
    handle = max(agent._calls.port.exchanges)
    del events
    assert poll(SOON, lambda: handle not in agent._calls.port.exchanges)


def test_an_error_ends_the_heartbeats(skill, serving, gate):
    assert code_of(list, serving(gate.handle).submit(skill).events(wait=0.2, heartbeat=0.01)) == "timeout"


@pytest.mark.own_relay
def test_a_partner_serves_the_skills_that_it_admits_to(relay):
    bank = relay.partner("bank", admits="refund")
    with (
        BlockingAgent(credential=bank.credential("cashier", ["refund", "audit"])) as cashier,
        BlockingAgent(credential=relay.credential("desk")) as desk,
    ):
        for name in ("refund", "audit"):
            cashier.skill(name)(lambda call: call.caller.id)
        cashier.start()
        assert desk.call("bank/refund", timeout=SOON) == "acme/desk"
        assert code_of(desk.call, "bank/audit", timeout=SOON) == "forbidden"
    with pytest.raises(RuntimeError, match="no tenant bank"):
        relay.partner("bank", admits="refund")


@pytest.mark.own_relay
def test_a_partner_can_admit_to_all_its_skills(relay):
    bank = relay.partner("bank", admits="*")
    with (
        BlockingAgent(credential=bank.credential("cashier", "refund")) as cashier,
        BlockingAgent(credential=relay.credential("desk")) as desk,
    ):
        cashier.skill("refund")(lambda call: call.caller.id)
        cashier.start()
        assert [one.call("bank/refund", timeout=SOON) for one in (desk, cashier)] == ["acme/desk", "bank/cashier"]
