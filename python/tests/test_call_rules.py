"""Rules of calls that the library applies for every SDK."""

import asyncio
import time

from harness.node import poll
from harness.package import SOON, code_of
from harness.serving import echo
from posthouse import Retry, RetryPolicy


def test_a_pause_neither_grows_the_backoff_nor_brings_the_last_attempt_nearer(skill, serving):
    seen = []

    def fail(call):
        seen.append(call.is_last_attempt)
        raise Retry(0.001, counts=False) if call.attempt <= 3 else ConnectionError()

    worker = serving(fail, attempts=2, retry=RetryPolicy(initial=0.01, factor=100, maximum=3_000))
    assert code_of(worker.call, skill, timeout=SOON) == "call_failed"
    assert seen == [False, False, False, False, True]


def test_the_policys_backoff_follows_a_plain_retry_and_an_attempt_timeout(skill, serving):
    async def fail(call):
        await asyncio.sleep(call.input)
        raise Retry

    worker = serving(fail, attempt_timeout=0.1, retry=RetryPolicy(initial=600, maximum=600))
    jobs = [worker.submit(skill, seconds) for seconds in (0, 600)]
    assert poll(SOON, lambda: all(job.status().state == "delayed" for job in jobs))
    # The queue's own backoff is shorter than this.
    time.sleep(0.5)
    assert [job.status().attempt for job in jobs] == [1, 1]


def test_a_nested_call_keeps_its_own_earlier_deadline(skill, serving):
    worker = serving(
        lambda call: call.deadline - time.monotonic() if call.input else worker.call(skill, True, timeout=100)
    )
    assert worker.call(skill, timeout=600) <= 101


def test_the_cleanup_of_a_cancelled_handler_can_make_calls(skill, serving):
    steps = []

    def work(call):
        if not call.input:
            steps.append("begun")
            assert poll(SOON, lambda: call.is_cancelled)
            steps.append(worker.call(skill, "cleaned", timeout=SOON))
        return call.input

    worker = serving(work)
    job = worker.submit(skill)
    assert poll(SOON, lambda: steps)
    job.cancel()
    assert poll(SOON, lambda: steps == ["begun", "cleaned"])


def test_a_job_that_a_handler_submits_does_not_go_ahead_of_others(skill, serving):
    order = []

    def work(call):
        order.append(call.input)
        if call.input == "parent":
            assert poll(SOON, lambda: worker.handle(skill, "earlier").status().state == "waiting")
            worker.submit(skill, "child")

    worker = serving(work, concurrency=1)
    worker.submit(skill, "parent")
    worker.submit(skill, "earlier", key="earlier")
    assert poll(SOON, lambda: len(order) == 3)
    assert order == ["parent", "earlier", "child"]


def test_a_strict_key_compares_every_part_of_a_request(skill, serving):
    worker = serving(echo)
    for _ in range(2):
        assert worker.call(skill, iter("abc"), key="k", strict_key=True) == "abc"
    for other in ("xbc", "axc", "abx"):
        assert code_of(worker.call, skill, iter(other), key="k", strict_key=True) == "key_reused"


def test_a_group_may_fill_its_limit_which_counts_bytes(skill, serving):
    worker = serving(lambda call: call.group)
    full = "é" * 512
    assert worker.call(skill, group=full) == full
    assert code_of(worker.call, skill, group=f"{full}x") == "bad_request"
