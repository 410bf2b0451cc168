"""Which worker gets a call, and when: groups, affinity, fairness and nested calls.

Tenants take turns, affinity keys keep their worker, and groups keep their order."""

import asyncio
import functools
import time

import pytest
from harness.node import poll
from harness.package import SOON, code_of
from posthouse import Agent, Retry


async def test_a_group_or_an_affinity_key_stays_at_one_replica(skill, settings, serving):
    steps = []

    async def step(replica, call):
        steps.append(call.input)
        await asyncio.sleep(0.005)
        steps.append(call.input)
        return f"{replica} {call.affinity} {call.group}"

    for replica in "ab":
        serving(functools.partial(step, replica))
    async with Agent(**settings("caller")) as caller:
        seen = set(await asyncio.gather(*(caller.call(skill, number, group="g") for number in range(20))))
        assert steps == sorted([*range(20)] * 2), "a new agent's group runs one at a time, in order"
        assert seen in ({"a None g"}, {"b None g"}), "at one replica"
        jobs = await asyncio.gather(*(caller.submit(skill, affinity="k") for _ in range(20)))
        seen = {await job.result() for job in jobs}
        assert seen in ({"a k None"}, {"b k None"}), "and so do calls with one affinity key"


@pytest.mark.own_relay
def test_a_nested_call_inherits_deadline_and_cancellation(new_agent):
    children = []
    worker = new_agent("worker")

    @worker.skill("child")
    async def child(call):
        children.append(call)
        await asyncio.sleep(600)

    @worker.skill("parent")
    def parent(call):
        worker.submit("child", "detached", timeout=600)
        worker.call("child", "tied", timeout=600)

    worker.skill("recurse", concurrency=1)(lambda call: code_of(worker.call, "recurse"))
    worker.start()
    job = worker.submit("parent", timeout=60)
    poll(SOON, lambda: len(children) == 2)
    detached, tied = sorted(children, key=lambda call: call.input)
    assert tied.deadline < time.monotonic() + 70 < detached.deadline, "a nested call inherits the deadline"
    job.cancel()
    assert poll(SOON, lambda: tied.is_cancelled) and not detached.is_cancelled, "and the cancellation"
    assert worker.call("recurse", timeout=SOON) == "no_free_slot", "a skill that waits for its own slot is told so"
    worker.close(0)


@pytest.mark.parametrize(("options", "slots"), [({"concurrency": 3}, 3), ({}, 16)])
def test_a_worker_runs_exactly_as_many_handlers_as_its_concurrency(skill, serving, gate, options, slots):
    worker = serving(gate.handle, **options)
    jobs = [worker.submit(skill, number) for number in range(slots + 1)]
    gate.wait_for(slots)
    assert [job.status().state for job in jobs] == ["running"] * slots + ["waiting"]
    gate.open()
    assert [job.result(SOON) for job in jobs] == list(range(slots + 1))


def test_only_calls_of_one_group_and_caller_wait_for_each_other(skill, serving, new_agent, gate):
    worker = serving(gate.handle)
    first = worker.submit(skill, group="a")
    behind = worker.submit(skill, "behind", group="a")
    worker.submit(skill, group="b")
    worker.submit(skill, affinity="c")
    worker.submit(skill, affinity="c")
    new_agent("other").submit(skill, group="a")
    gate.wait_for(5)
    assert behind.status().state == "waiting"
    first.cancel()
    assert gate.wait_for(6).input == "behind"


def test_a_group_waits_for_delays_and_retries_and_goes_on_after_failures(skill, serving):
    runs = []

    def work(call):
        runs.append(call.input)
        if call.input != "last":
            raise Retry(0.2) if call.input == "dead" else ValueError()

    worker = serving(work, attempts=2)
    worker.submit(skill, "failed", group="g", delay=0.3)
    worker.submit(skill, "dead", group="g")
    worker.call(skill, "last", group="g", timeout=SOON)
    assert runs == ["failed", "dead", "dead", "last"]


def test_an_affinity_key_moves_only_when_its_worker_stops(skill, serving, new_agent):
    caller = new_agent("caller")

    def answers():
        return {caller.call(skill, affinity=key, timeout=SOON) for key in "abcdefgh"}

    first = serving(lambda call: "first")
    assert answers() == {"first"}
    serving(lambda call: "second")
    assert answers() == {"first"}
    first.close()
    assert answers() == {"second"}


def test_tenants_take_turns_and_each_callers_calls_keep_their_order(sandbox, skill, serving, new_agent, gate):
    tenant, key = sandbox.new_tenant("guest")
    serving(gate.handle, concurrency=1, callers=[tenant])
    callers = [*map(new_agent, "abc"), new_agent("g", api_key=key)]
    jobs = [caller.submit(f"acme/{skill}", [caller.name, number]) for caller in callers for number in range(3)]
    gate.open()
    for job in jobs:
        job.result(SOON)
    first = [name for name, _ in gate.inputs[:7]]
    assert first.count("g") == 3 and set(first) == set("abcg"), gate.inputs
    for caller in callers:
        assert [number for name, number in gate.inputs if name == caller.name] == [0, 1, 2]


@pytest.mark.parametrize(("options", "is_tied"), [({}, True), ({"group": "g"}, True), ({"key": "k"}, False)], ids=str)
def test_a_nested_call_ends_with_its_parent_unless_it_has_a_key(skill, serving, gate, options, is_tied):
    worker = serving(gate.handle)
    worker.skill(f"{skill}-parent")(lambda call: list(worker.stream(skill, timeout=600, **options)))
    worker.start()
    parent = worker.submit(f"{skill}-parent", timeout=60)
    child = gate.wait_for()
    assert (child.deadline < time.monotonic() + 70) == is_tied
    parent.cancel()
    assert poll(SOON if is_tied else 0.3, lambda: child.is_cancelled) == is_tied


def test_a_call_into_the_parents_own_group_is_refused(skill, serving):
    worker = serving(lambda call: code_of(worker.call, skill, group=call.group))
    assert worker.call(skill, group="g", timeout=SOON) == "no_free_slot"
