"""What a call leaves in its queue's log: bundles of a job's parts, and no more than the start of a large request."""

import asyncio
import itertools
import threading

import pytest
from harness.node import poll
from harness.package import SOON, code_of
from posthouse import PosthouseError, Retry

MIB = 1 << 20


def size(call):
    return len(call.input)


@pytest.mark.parametrize("ending", ["retry", "hang"])
def test_an_unread_jobs_last_parts_are_not_left_in_the_worker(skill, serving, ending):
    written = threading.Event()

    async def tokens(call):
        for number in range(40):
            await asyncio.sleep(0.006)
            yield number
        written.set()
        if ending == "retry":
            raise Retry(600)
        await asyncio.sleep(600)

    job = serving(tokens).submit(skill)
    assert written.wait(SOON)
    assert list(itertools.islice(job.stream(SOON), 40)) == list(range(40))
    job.cancel()


@pytest.mark.parametrize(("count", "pause"), [(1000, 0), (200, 0.008)], ids=["burst", "paced"])
def test_a_jobs_tokens_are_few_entries(skill, serving, show_queue, count, pause):
    async def tokens(call):
        for number in range(count):
            yield number
            if pause:
                await asyncio.sleep(pause)

    job = serving(tokens).submit(skill)
    assert poll(SOON, lambda: job.status().state == "succeeded")
    assert list(job.stream(SOON)) == list(range(count))
    assert show_queue()["bytes"] < count * 50, "an entry of its own costs a token about 170 bytes"


@pytest.mark.parametrize("has_worker", [True, False])
def test_the_upload_of_a_request_beyond_max_input_stops(skill, serving, new_agent, has_worker):
    worker = serving(size, max_input=MIB)
    if not has_worker:
        worker.close()
    parts = iter([bytes(MIB)] * 32)
    with pytest.raises(PosthouseError, match=f"the request has more than {MIB} bytes") as caught:
        new_agent("caller").call(skill, parts, timeout=SOON)
    assert caught.value.code == "too_large"
    assert len(list(parts)) > 16


def test_a_request_that_one_release_accepts_runs(skill, serving):
    serving(size, max_input=2 * MIB)
    strict = serving(size, max_input=100)
    assert [strict.call(skill, bytes(2 * MIB)) for _ in range(2)] == [2 * MIB] * 2
    assert code_of(strict.submit, skill, bytes(3 * MIB), key="k") == "too_large"
    assert strict.call(skill, b"a", key="k") == 1, "the refusal does not use up the key"


def test_stream_input_has_no_limit_for_the_whole_request(skill, serving):
    async def count(call):
        return len([part async for part in call.parts()])

    assert serving(count, stream_input=True, max_input=50_000).call(skill, iter([bytes(50_000)] * 8)) == 8
