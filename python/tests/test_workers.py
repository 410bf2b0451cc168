"""Workers: hooks, health, drains, threads that outlive their calls, and a blocked event loop."""

import asyncio
import concurrent.futures
import contextlib
import functools
import threading
import time
from unittest import mock

import pytest
from harness.node import poll
from harness.package import SOON, code_of
from harness.serving import echo
from posthouse import Agent, BlockingAgent


def state(worker):
    (health,) = worker.health.skills.values()
    return health.state


@pytest.mark.quick
async def test_hooks_and_health_follow_start_and_close(skill, settings, new_agent, serving):
    events = []
    has_begun = asyncio.Event()
    worker = await Agent(**settings("worker")).open()

    async def load():
        events.append(f"start hook, {state(worker)}")

    @worker.skill(skill, on_start=load, on_stop=lambda: events.append(f"stop hook, {state(worker)}"))
    async def work(call):
        events.append(f"handler, {state(worker)}")
        has_begun.set()
        try:
            await asyncio.sleep(600)
        finally:
            await asyncio.sleep(0.2)
            events.append("cleanup")

    assert (worker.is_healthy, state(worker)) == (False, "stopped"), "before its start a worker is not healthy"
    await worker.start()
    serve = asyncio.create_task(worker.serve())
    job = new_agent("caller").submit(skill)
    await has_begun.wait()
    assert worker.is_healthy, f"then it is: {worker.health}"
    await asyncio.gather(worker.close(600), worker.close(0))
    wanted = ["start hook, starting", "handler, serving", "cleanup", "stop hook, draining"]
    assert events == wanted, "close() waits for the cleanup, and each hook runs once"
    assert (await serve, worker.is_healthy) == (None, False), "serve() returns"
    serving(lambda call: call.attempt)
    assert job.result(SOON) == 2, "the next replica sees the second attempt"


@pytest.mark.quick
async def test_an_interrupted_start_is_undone(skill, settings, new_agent):
    stopped = []
    worker = new_agent("worker")
    worker.skill("first", on_stop=lambda: stopped.append("first"))(echo)
    worker.skill("second", on_stop=lambda: 1 / 0)(echo)
    worker.skill("third", on_start=lambda: {}["model"], on_stop=lambda: stopped.append("third"))(echo)
    assert (code_of(worker.start), stopped) == ("KeyError", ["first"]), "a failed start hook undoes those before it"
    async with Agent(**settings("slow")) as slow:
        slow.skill(skill, on_start=asyncio.Event().wait)(echo)
        serve = asyncio.create_task(slow.serve())
        await asyncio.sleep(0.1)
    assert (await serve, state(slow)) == (None, "stopped"), "a close ends a start hook that hangs"


def test_a_cancelled_thread_holds_its_slot_until_it_ends(skill, serving):
    may_end = threading.Semaphore(0)
    calls = []

    def parts():
        try:
            while True:
                yield time.sleep(0.05)
        finally:
            may_end.acquire(timeout=SOON)

    def work(call):
        calls.append(call)
        if call.input == "function":
            may_end.acquire(timeout=SOON)
        return parts() if call.input == "generator" else "done"

    worker = serving(work, concurrency=1)
    for kind in ("function", "generator"):
        calls.clear()
        first = worker.submit(skill, kind)
        poll(SOON, lambda: calls)
        time.sleep(0.2)
        first.cancel()
        poll(SOON, lambda: calls[0].is_cancelled)
        second = worker.submit(skill)
        assert (code_of(second.result, 0.7), len(calls)) == ("timeout", 1), f"a cancelled {kind} holds its slot"
        may_end.release()
        assert second.result(SOON) == "done", "until its thread has ended"


async def test_a_blocked_event_loop_keeps_only_the_call_that_blocks_it(skill, settings, new_agent, serving):
    caller = new_agent("caller")
    async with Agent(**settings("worker")) as worker:
        seen = asyncio.get_running_loop().create_future()
        runs = []

        @worker.skill(skill, lease=4)
        async def work(call):
            runs.append(call.input)
            if call.input == "blocks":
                is_stalled = poll(SOON, lambda: state(worker) == "stalled")
                serving(lambda call: f"attempt {call.attempt} elsewhere")
                seen.set_result((is_stalled, before.result(SOON), behind.result(SOON)))
            return "here"

        await worker.start()
        # These block the loop, so that it reads the three leases at once.
        before, blocks, behind = [caller.submit(skill, name) for name in ("before", "blocks", "behind")]
        time.sleep(0.2)
        assert await seen == (True, "here", "attempt 1 elsewhere"), "a blocked loop holds up no neighbour"
        assert await asyncio.to_thread(blocks.result, SOON) == "here", "the handler that blocks keeps its call"
        assert await asyncio.to_thread(poll, SOON, lambda: worker.is_healthy), "the worker recovers"
        assert runs == ["before", "blocks"], "and does not run what it gave back"


def test_a_worker_outlasts_a_suspension_but_not_a_revoked_key(sandbox, skill, serving, cli):
    tenant, _ = sandbox.new_tenant("own")
    key = cli("key", "create", tenant)
    worker = serving(echo, agent_changes={"api_key": key["api_key"]})
    cli("tenant", "suspend", tenant)
    assert poll(SOON, lambda: state(worker) == "refused"), f"a suspended worker says so: {worker.health}"
    cli("tenant", "resume", tenant)
    assert poll(SOON, lambda: worker.is_healthy), f"and comes back by itself: {worker.health}"
    assert worker.call(skill, 1) == 1, "to answer calls"
    cli("key", "revoke", key["key_id"], "--yes")
    assert poll(SOON, lambda: state(worker) == "stopped"), f"a revoked key stops it: {worker.health}"
    assert code_of(worker.start) == "key_revoked", "and another start() raises"


def test_a_deleted_tenants_worker_logs_why_it_is_refused(sandbox, serving, cli, log):
    tenant, key = sandbox.new_tenant("own")
    worker = serving(echo, name="orphan", agent_changes={"api_key": key})
    cli("tenant", "delete", tenant, "--yes")
    assert poll(SOON, lambda: state(worker) == "refused"), "a deleted tenant's worker is refused"
    assert poll(SOON, lambda: log.has("the tenant was deleted")), "and logs why"
    lines = [record.getMessage() for record in log.records]
    assert [line for line in lines if "orphan" in line and "suspend" in line] == [], "it names no suspension"


def test_close_gives_up_a_stop_hook_that_hangs(skill, serving, log):
    worker = serving(echo, on_stop=asyncio.Event().wait)
    with mock.patch("posthouse._calls.skill_server.HOOK_SECONDS", 2):
        worker.close()
    assert log.has(f"the stop hook of {skill}")


@pytest.mark.quick
def test_a_draining_worker_finishes_its_calls_and_takes_no_more(skill, serving, new_agent, cli, gate):
    worker = serving(gate.handle)
    caller = new_agent("caller")
    running = caller.submit(skill, "running")
    gate.wait_for()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        closing = pool.submit(worker.close, SOON)
        assert poll(SOON, lambda: "draining" in str(cli("queue", "workers", f"acme/{skill}")))
        assert (state(worker), worker.is_healthy) == ("draining", False)
        late = caller.submit(skill, "late")
        gate.open()
        closing.result(10)
    assert running.result(SOON) == "running"
    assert (late.status().state, gate.inputs) == ("waiting", ["running"])


@pytest.mark.parametrize("attempts", [1, 2])
def test_the_end_of_the_grace_period_costs_no_attempt_but_the_only_one(skill, serving, new_agent, gate, attempts):
    worker = serving(gate.handle, attempts=attempts, lease=60)
    job = new_agent("caller").submit(skill)
    call = gate.wait_for()
    began = time.monotonic()
    worker.close(0.3)
    assert 0.29 < time.monotonic() - began < 5
    assert call.is_cancelled
    serving(lambda call: [call.attempt, call.is_last_attempt], attempts=attempts)
    if attempts == 1:
        assert code_of(job.result, SOON) == "dead_letter"
    else:
        assert job.result(SOON) == [2, False]


@pytest.mark.parametrize("kind", [Agent, BlockingAgent])
@pytest.mark.parametrize("fails", [False, True])
async def test_a_with_statement_drains_unless_an_exception_ends_it(skill, settings, new_agent, gate, kind, fails):
    worker = kind(**settings("worker"))
    worker.skill(skill)(gate.handle)
    with contextlib.suppress(KeyError):
        async with contextlib.AsyncExitStack() as stack:
            if kind is Agent:
                await (await stack.enter_async_context(worker)).start()
            else:
                stack.enter_context(worker).start()
            new_agent("caller").submit(skill)
            call = await asyncio.to_thread(gate.wait_for)
            began = time.monotonic()
            if fails:
                raise KeyError
            threading.Timer(0.3, gate.open).start()
    assert call.is_cancelled == fails
    assert time.monotonic() - began < 8


def test_hooks_run_once_and_stop_in_reverse_order(skill, new_agent):
    events = []
    worker = new_agent("worker")
    for name in "ab":
        hooks = {hook: functools.partial(events.append, f"{hook} {name}") for hook in ("on_start", "on_stop")}
        worker.skill(f"{skill}-{name}", **hooks)(lambda call, name=name: name)
        worker.start()
    assert [worker.call(f"{skill}-{name}") for name in "ab"] == ["a", "b"]
    worker.close()
    assert events == ["on_start a", "on_start b", "on_stop b", "on_stop a"]


def test_an_agent_refuses_to_start_without_a_skill(skill, new_agent):
    worker = new_agent("worker")
    assert worker.is_healthy
    assert code_of(worker.start) == "RuntimeError"
    assert worker.skill(skill)(echo) is echo


async def test_cancelling_serve_stops_the_skills_until_the_next_start(skill, settings):
    async with Agent(**settings("worker")) as worker:
        worker.skill(skill)(echo)
        serve = asyncio.create_task(worker.serve())
        assert await worker.call(skill, 1, timeout=SOON) == 1
        serve.cancel()
        await asyncio.wait([serve])
        job = await worker.submit(skill, 2)
        assert (state(worker), (await job.status()).state) == ("stopped", "waiting")
        await worker.start()
        assert await job.result(SOON) == 2


async def test_serve_raises_when_its_key_is_revoked(skill, settings, cli):
    key = cli("key", "create", "acme")
    async with Agent(**settings("worker", api_key=key["api_key"])) as worker:
        worker.skill(skill)(echo)
        serve = asyncio.create_task(worker.serve())
        await worker.call(skill, timeout=SOON)
        cli("key", "revoke", key["key_id"], "--yes")
        await asyncio.wait([serve], timeout=SOON)
        assert code_of(serve.result) == "key_revoked"


def test_a_lease_is_renewed_and_its_handler_is_cancelled_when_it_cannot_be(sandbox, skill, serving, gate):
    job = serving(gate.handle, lease=2).submit(skill)
    call = gate.wait_for()
    assert not poll(3, lambda: call.is_cancelled)
    assert job.status().attempt == 1
    with sandbox.stalled_relay():
        assert poll(6, lambda: call.is_cancelled)
    assert gate.wait_for(2).attempt == 2


@pytest.mark.parametrize(("life", "error"), [(0, ValueError), (-1, ValueError), ("1h", TypeError)])
def test_an_idle_life_is_a_positive_time(serving, life, error):
    with pytest.raises(error, match="idle_life"):
        serving(echo, idle_life=life)


def test_a_queues_idle_life_counts_from_its_last_use(skill, serving, show_queue):
    worker = serving(echo, idle_life=2)
    assert poll(SOON, lambda: worker.discover(skill)), "such a skill is listed"
    time.sleep(2.2)
    assert isinstance(show_queue(), dict), "a queue with a worker is not idle"
    last_use = time.monotonic()
    worker.close()
    assert poll(SOON, lambda: not isinstance(show_queue(), dict), 0.2)
    assert time.monotonic() - last_use > 1.5
