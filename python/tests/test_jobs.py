"""Jobs: handles, progress, delays and idempotency keys.

Calls with one idempotency key are one call, and a job goes on without its caller."""

import asyncio
import functools
import threading
import time

import pytest
from harness.node import poll
from harness.package import SOON, code_of, raised
from harness.serving import echo
from posthouse import Agent, BlockingAgent


@pytest.mark.quick
def test_a_handle_follows_and_cancels_a_job_but_starts_none(skill, new_agent, serving):
    runs = []
    may_end = threading.Event()

    def render(call):
        runs.append(call.input)
        call.report_progress({"too much": code_of(call.report_progress, bytes(4097))})
        yield "one"
        may_end.wait(SOON)
        yield "two"

    serving(render, concurrency=1)
    caller = new_agent("caller")
    job = caller.submit(skill, "job")
    poll(SOON, lambda: job.status().progress)
    now = job.status()
    assert (now.state, now.attempt, now.progress) == ("running", 1, {"too much": "ValueError"}), "a running job"
    dropped = caller.submit(skill, "dropped")
    assert (dropped.status().state, dropped.cancel()) == ("waiting", True), "one behind it"
    assert (dropped.status().state, code_of(dropped.result)) == ("cancelled", "cancelled"), "once it is cancelled"
    waits = [code_of(job.result, 0), code_of(job.result, 0.2), code_of(caller.call, skill, key=job.key, wait=0.2)]
    assert (waits, job.status().state) == (["timeout"] * 3, "running"), "a wait ends, and the job goes on"
    parts = job.stream()
    assert next(parts) == "one", "its stream begins before its end"
    may_end.set()
    assert list(parts) == ["two"], "and goes on"
    again = new_agent("caller").handle(skill, job.key)
    assert (again.result(), again.status().state) == (["one", "two"], "succeeded"), "a replica of the caller finds it"
    for name in (skill, "never-served"):
        none = caller.handle(name, "none")
        answers = [none.status().state, code_of(none.result, SOON), code_of(list, none.stream(SOON)), none.cancel()]
        assert answers == ["unknown", "not_found", "not_found", False], f"an unknown key of {name}"
    assert runs == ["job"], "no question has started a call"


def test_delays_and_waits_are_apart_from_the_deadline(skill, new_agent, serving, refusing_url):
    worker = serving(lambda call: time.monotonic())
    began = time.monotonic()
    assert worker.submit(skill, delay=0.5).result() - began > 0.45, "a delayed job runs after its delay"
    assert worker.submit(skill, delay=600, timeout=1).status().state == "delayed", "and says so before"
    error = raised(worker.submit, "never-served", wait=0.3)
    assert error.code == "timeout" and error.key, f"submit has a wait of its own, and its error has the key: {error}"
    woken = []

    async def stalling():
        yield b"part"
        woken.append(await asyncio.sleep(SOON))

    code = code_of(worker.call, skill, stalling(), timeout=0.3)
    assert (code, woken) == ("timeout", []), "a request that stalls ends with its call"
    cut_off = new_agent("cut-off", url=refusing_url, relay=refusing_url)
    assert code_of(cut_off.submit, skill, wait=0.3) == "timeout", "also before the agent has signed in"


@pytest.mark.quick
def test_a_key_has_one_result(skill, serving):
    worker = serving(echo, max_input=100)
    call = functools.partial(worker.call, skill)
    results = [call(1, key="k"), call(2, key="k"), call(1, key="k", strict_key=True)]
    assert results == [1, 1, 1], "a key has one result"
    assert code_of(call, 2, key="k", strict_key=True) == "key_reused", "strictly, another request is an error"
    assert [code_of(call, bytes(200), key="r"), call(3, key="r")] == ["too_large", 3], "a refusal is no result"


def test_a_job_waits_without_worker_and_caller(skill, settings, new_agent, serving, show_queue):
    runs = []
    first = serving(echo)
    secret = first.skill_secret
    first.close()
    with BlockingAgent(**settings("caller")) as caller:
        for key in ("kept", "dropped"):
            caller.submit(skill, key, key=key)
        caller.cancel(skill, "dropped")
    assert show_queue()["waiting"] == 1, "a call waits without worker and caller"
    stranger = new_agent("worker", "stranger")
    stranger.skill(skill)(echo)
    assert code_of(stranger.start) == "wrong_skill_secret", "a replica without the secret is told so"
    serving(
        lambda call: runs.append(call.input) or len(runs),
        home="new",
        agent_changes={"skill_secret": secret + "\r\n"},
    )
    assert poll(SOON, lambda: runs), "one with only the key and the secret answers it"
    caller = new_agent("caller")
    results = [caller.call(skill, "kept", key="kept") for _ in range(2)]
    assert (results, runs) == ([1, 1], ["kept"]), "the result has waited, and its key runs nothing again"


def test_a_key_belongs_to_one_caller_and_one_skill(skill, serving, new_agent):
    worker = serving(echo)
    worker.skill(f"{skill}-other")(echo)
    worker.start()
    alice = new_agent("alice")
    bob = new_agent("bob", skill_secret=alice.skill_secret)
    assert alice.call(skill, 1, key="k") == 1
    assert bob.handle(skill, "k").status().state == "unknown"
    assert bob.call(skill, 2, key="k") == 2
    assert alice.call(f"{skill}-other", 3, key="k") == 3


def test_a_key_repeats_its_handlers_error_without_another_run(skill, serving):
    worker = serving(lambda call: 1 / call.input)
    assert [raised(worker.call, skill, number, key="k").type for number in (0, 1)] == ["ZeroDivisionError"] * 2
    status = worker.handle(skill, "k").status()
    assert (status.state, status.code, status.attempt) == ("failed", "call_failed", 1)


def test_a_cancelled_or_expired_job_never_runs_and_frees_its_key(skill, serving, gate):
    worker = serving(gate.handle, concurrency=1)
    worker.submit(skill, "first")
    gate.wait_for()
    expired = worker.submit(skill, "expired", timeout=1)
    cancelled = worker.submit(skill, "cancelled")
    assert worker.cancel(skill, cancelled.key) is True
    assert poll(SOON, lambda: expired.status().state == "failed")
    assert code_of(expired.result) == "timeout"
    gate.open()
    assert [worker.call(skill, "again", key=job.key) for job in (expired, cancelled)] == ["again"] * 2
    assert gate.inputs == ["first", "again", "again"]


def test_cancelling_a_finished_job_keeps_its_result(skill, serving):
    job = serving(echo).submit(skill, "done")
    job.result(SOON)
    assert job.cancel() is True
    assert (job.status().state, job.result(SOON)) == ("succeeded", "done")


def test_a_result_expires_after_keep(skill, serving):
    worker = serving(echo, keep=1.95)
    began = time.monotonic()
    worker.call(skill, "first", key="k")
    assert poll(SOON, lambda: worker.handle(skill, "k").status().state == "unknown")
    assert time.monotonic() - began > 1.9
    assert worker.call(skill, "second", key="k") == "second"


def test_the_timeout_counts_from_the_end_of_the_delay(skill, serving):
    began = time.monotonic()
    job = serving(lambda call: call.deadline).submit(skill, delay=1, timeout=100)
    assert job.result(SOON) > began + 100.9


async def test_an_async_agent_delays_a_job_and_limits_its_waits(skill, settings, serving):
    serving(echo)
    async with Agent(**settings("caller")) as caller, asyncio.timeout(SOON):
        job = await caller.submit(skill, delay=600)
        assert (await job.status()).state == "delayed"
        waits = [job.result(0.1), anext(job.stream(0.1)), caller.submit("never-served", wait=0.1)]
        assert [error.code for error in await asyncio.gather(*waits, return_exceptions=True)] == ["timeout"] * 3


def test_the_status_has_the_newest_progress_in_its_kind(skill, serving, gate):
    job = serving(gate.handle).submit(skill)
    call = gate.wait_for()
    assert job.status().progress is None
    for report in ("text", bytes(4096), 0):
        call.report_progress("replaced")
        call.report_progress(report)
        assert poll(SOON, lambda report=report: job.status().progress == report)


def test_a_handles_waits_end_while_the_relay_is_stalled(sandbox, skill, serving):
    job = serving(echo).submit(skill, delay=600)
    with sandbox.stalled_relay():
        began = time.monotonic()
        assert [code_of(job.status, 0.1), code_of(next, job.stream(0.1)), code_of(job.cancel, 0.1)] == ["timeout"] * 3
        assert time.monotonic() - began < 10
