"""Streams: parts, retries in mid-stream, backpressure and memory.

A stream reports a retry that differs from the parts already read, and a slow reader holds up only its own handler."""

import asyncio
import contextlib
import hashlib
import json
import subprocess
import sys
import threading

import pytest
from harness.node import poll
from harness.package import SOON, code_of, raised
from harness.serving import echo
from posthouse import Agent, PosthouseError, Retry

MIB = 1 << 20


@pytest.mark.own_relay
@pytest.mark.quick
async def test_a_stream_ends_with_its_handler_its_reader_or_its_deadline(settings):
    async with Agent(**settings("worker")) as worker, Agent(**settings("caller")) as caller:
        go, cancelled = asyncio.Event(), asyncio.Event()
        has_part = threading.Event()

        @worker.skill("count")
        async def count(call):
            yield "one"
            await go.wait()
            yield {"n": 2}
            if call.input == "raise":
                raise ValueError("no three")

        @worker.skill("again")
        def again(call):
            yield "same" if call.input else f"attempt {call.attempt}"
            if call.attempt == 1:
                has_part.wait(SOON)
                raise Retry(0.01)
            yield "end"

        @worker.skill("hang")
        async def hang(call):
            try:
                yield "begun"
                await asyncio.sleep(600)
            finally:
                cancelled.set()

        async def gather(*arguments, **named):
            parts = []
            has_part.clear()
            try:
                async for part in caller.stream(*arguments, **named):
                    parts.append(part)
                    has_part.set()
                    go.set()
            except PosthouseError as error:
                parts.append(error.code)
            return parts

        await worker.start()
        assert await gather("count") == ["one", {"n": 2}], "a part comes before the next is made"
        assert await gather("count", "raise") == ["one", {"n": 2}, "call_failed"], (
            "an error follows the parts before it"
        )
        assert await gather("again", True) == ["same", "end"], "a second attempt goes on with the stream"
        assert await gather("again", False) == ["attempt 1", "stream_diverged"], "unless it differs"
        assert await caller.call("again", False) == ["attempt 2", "end"], "call() gets the last attempt's parts"
        async with contextlib.aclosing(caller.stream("hang")) as parts:
            await anext(parts)
        await asyncio.wait_for(cancelled.wait(), 5)
        cancelled.clear()
        assert await gather("hang", timeout=0.5) == ["begun", "timeout"], "a deadline ends the call"
        await asyncio.wait_for(cancelled.wait(), 5)


@pytest.mark.own_relay
async def test_a_slow_reader_holds_up_only_its_own_handler(settings):
    async with Agent(**settings("worker")) as worker, Agent(**settings("caller")) as caller:
        produced = [0, 0, 0]

        @worker.skill("flood")
        async def flood(call):
            for _ in range(32):
                produced[call.input] += 1
                yield bytes(MIB)

        @worker.skill("burst")
        async def burst(call):
            for number in range(call.input):
                yield number
            await asyncio.Event().wait()

        await worker.start()
        unread = [caller.stream("flood", number, timeout=600) for number in range(2)]
        for stream in unread:
            await anext(stream)
        assert len(await caller.call("flood", 2)) == 32, "unread streams hold up no other call"
        assert max(produced[:2]) <= 16, f"their handlers wait: {produced}"
        assert [len([1 async for _ in stream]) for stream in unread] == [31, 31], "and go on for a reader"
        async with contextlib.aclosing(caller.stream("burst", 50_002)) as numbers:
            read = [await anext(numbers) for _ in range(50_002)]
        assert read == list(range(50_002)), "a burst of small parts arrives whole before its handler ends"


LARGE = """
import hashlib, json, re, sys, posthouse
def memory(field):
    return int(re.search(field + r":\\s+(\\d+)", open("/proc/self/status").read())[1]) << 10
with posthouse.BlockingAgent(**json.loads(sys.argv[1])) as agent:
    if agent.name == "worker":
        agent.skill("large")(lambda call: (bytes([n]) * (1 << 20) for n in range(200)))
        agent.start()
        before = memory("VmRSS")
        print(flush=True)
        sys.stdin.read()
        print(json.dumps([memory("VmHWM") - before]))
    else:
        before, digest = memory("VmRSS"), hashlib.sha256()
        for part in agent.stream("large", timeout=120):
            digest.update(part)
        print(json.dumps([memory("VmHWM") - before, digest.hexdigest()]))
"""


@pytest.mark.own_relay
def test_a_stream_of_200_mib_takes_little_memory(sandbox, settings):
    def start(name):
        line = [sys.executable, "-c", LARGE, json.dumps(settings(name))]
        return sandbox.enter_context(subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE))

    worker = start("worker")
    worker.stdout.readline()
    grown, digest = json.loads(start("caller").communicate(timeout=150)[0])
    (worker_grown,) = json.loads(worker.communicate(timeout=SOON)[0])
    wanted = hashlib.sha256()
    for number in range(200):
        wanted.update(bytes([number]) * MIB)
    assert digest == wanted.hexdigest(), "200 MiB arrive"
    assert max(grown, worker_grown) < 64 * MIB, (
        f"the caller grows by {grown >> 20} MiB, the worker by {worker_grown >> 20}"
    )


@pytest.mark.quick
def test_a_stream_keeps_its_parts_apart_however_few_or_empty(skill, serving):
    streams = [[], ["one"], ["", b"", None, 0, [], "a", "b", b"c", b"d"], [1, "x" * 2000, 2]]
    worker = serving(lambda call: iter(streams[call.input]))
    for number, parts in enumerate(streams):
        job = worker.submit(skill, number)
        assert worker.call(skill, number) == parts
        assert list(worker.stream(skill, number)) == parts
        assert job.result(SOON) == parts
        assert list(job.stream(SOON)) == parts


def test_a_request_in_parts_is_joined_if_they_are_all_text_or_all_bytes(skill, serving):
    async def letters():
        yield "a"
        yield "b"

    worker = serving(echo)
    requests = [letters(), iter([b"a", b"b"]), iter(["a", 1]), iter([1])]
    assert [worker.call(skill, one) for one in requests] == ["ab", b"ab", ["a", 1], [1]]


def test_stream_input_applies_max_input_to_each_part(skill, serving):
    async def sizes(call):
        return [call.input, *[len(part) async for part in call.parts()]]

    worker = serving(sizes, stream_input=True, max_input=1000)
    assert worker.call(skill, iter([bytes(1000), bytes(900), "abc"])) == [None, 1000, 900, 3]
    assert code_of(worker.call, skill, iter([b"a", bytes(1001)])) == "too_large"


def test_a_request_whose_source_fails_runs_no_handler(skill, serving):
    def source():
        yield b"half"
        raise TimeoutError("the source's own")

    runs = []
    worker = serving(lambda call: runs.append(call.input))
    assert str(raised(worker.call, skill, source(), group="g")) == "the source's own"
    worker.call(skill, "next", group="g", timeout=SOON)
    assert runs == ["next"]


def test_a_stream_splits_large_bytes_but_never_text(skill, serving):
    worker = serving(lambda call: iter([bytes(5 * MIB), "x" * (5 * MIB)]))
    assert [len(part) for part in worker.stream(skill)] == [4 * MIB, MIB, 5 * MIB]


@pytest.mark.parametrize("second", [["a"], ["a", "c"], ["c", "b"], ["ab"], ["a", b"b"]], ids=str)
def test_a_retry_that_does_not_repeat_the_parts_read_has_diverged(skill, serving, second):
    has_read = threading.Event()

    def write(call):
        yield from ["a", "b"] if call.attempt == 1 else second
        if call.attempt == 1:
            has_read.wait(SOON)
            raise Retry(0.01)

    parts = serving(write).stream(skill)
    assert [next(parts), next(parts)] == ["a", "b"]
    has_read.set()
    assert code_of(next, parts) == "stream_diverged"


def test_leaving_a_blocking_stream_closes_the_handlers_generator(skill, serving):
    has_ended = threading.Event()

    def endless(call):
        try:
            while True:
                yield has_ended.wait(0.02)
        finally:
            has_ended.set()

    with contextlib.closing(serving(endless).stream(skill)) as parts:
        next(parts)
    assert has_ended.wait(10)


@pytest.mark.parametrize(("has_key", "attempt_timeout"), [(True, None), (False, 16)], ids=["key", "half the time"])
def test_a_handler_does_not_always_wait_for_its_reader(skill, serving, has_key, attempt_timeout):
    has_ended = threading.Event()

    def flood(call):
        yield from [bytes(MIB)] * 18
        has_ended.set()

    worker = serving(flood, attempts=1, attempt_timeout=attempt_timeout)
    parts = worker.stream(skill, timeout=600, key="k" if has_key else None)
    next(parts)
    assert has_ended.wait(SOON)
    assert sum(map(len, parts)) == 17 * MIB


async def test_a_requests_source_waits_for_the_relay(sandbox, skill, settings, serving):
    produced = []

    def source():
        for number in range(8):
            produced.append(number)
            yield bytes(MIB)

    serving(lambda call: len(call.input))
    async with Agent(**settings("caller")) as caller:
        await caller.call(skill, "connects")
        with sandbox.stalled_relay():
            task = asyncio.create_task(caller.call(skill, source()))
            assert not await asyncio.to_thread(poll, 0.5, lambda: len(produced) == 8)
        assert await task == 8 * MIB
