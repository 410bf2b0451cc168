"""Callers and workers in harness.region_lab that record each call and each start of a handler."""

import asyncio
import collections
import dataclasses
import itertools
import math
import random

from harness.region_timing import now

STREAM_PARTS = 6


@dataclasses.dataclass(frozen=True)
class Order:
    """What a caller asks for. The handler works for `seconds`; with None, until `Jobs.finish`."""

    skill: str
    seconds: float | None = 0
    is_keyed: bool = True
    request_bytes: int = 0
    result_bytes: int = 0
    timeout: float = 900


@dataclasses.dataclass
class Outcome:
    name: str
    order: Order
    seconds: float = math.inf
    error: str | None = "no answer"


@dataclasses.dataclass
class Run:
    name: str
    attempt: int
    is_finished: bool = False


def payload(size):
    """Bytes that cannot be compressed, and that the receiver can compute too."""
    return random.Random(size).randbytes(size)


class Agents:
    """One tenant's agents in one region's process. Skills whose names start with `stream` stream their results."""

    def __init__(self, site, key, regions):
        self._site = site
        self._key = key
        self._regions = regions
        self._caller = None
        self._workers = []
        self._calls = []
        self._repeaters = []
        self._outcomes = []
        self._runs = []
        self._released = asyncio.Event()

    async def serve(self, skills, **options):
        worker = await self._site.agent("worker", self._key, self._regions).open()
        self._workers.append(worker)
        for skill in skills:
            worker.skill(skill, concurrency=64, **options)(self._stream if skill.startswith("stream") else self._answer)
        await worker.start()

    async def start(self, order):
        """Begins one call."""
        if not self._caller:
            self._caller = await self._site.agent("caller", self._key, self._regions).open()
        kind = "keyed" if order.is_keyed else "plain"
        outcome = Outcome(f"{self._site.region}:{order.skill}:{kind}:{len(self._outcomes)}", order)
        self._outcomes.append(outcome)
        self._calls.append(asyncio.create_task(self._call(outcome)))

    async def call(self, order):
        await self.start(order)
        return await self._calls[-1]

    async def repeat(self, orders, per_second):
        """Begins the orders in turn at a fixed rate, so that a stall counts for every call that it delays."""

        async def keep_starting():
            for order in itertools.cycle(orders):
                await self.start(order)
                await asyncio.sleep(1 / per_second)

        self._repeaters.append(asyncio.create_task(keep_starting()))

    async def release(self):
        for repeater in self._repeaters:
            if repeater.done():
                repeater.result()
            repeater.cancel()
        self._released.set()

    async def outcomes(self, seconds):
        if self._calls:
            await asyncio.wait(self._calls, timeout=seconds)
        return self._outcomes

    async def runs(self):
        return self._runs

    async def close(self):
        for call in self._calls:
            call.cancel()
        await asyncio.gather(*(agent.close() for agent in (self._caller, *self._workers) if agent))

    async def _call(self, outcome):
        order = outcome.order
        name = outcome.name.encode()
        request = f"{outcome.name} {order.seconds} {order.result_bytes}\n".encode() + payload(order.request_bytes)
        options = {"key": outcome.name if order.is_keyed else None, "timeout": order.timeout}
        began = now()
        try:
            if order.skill.startswith("stream"):
                result = [part async for part in self._caller.stream(order.skill, request, **options)]
                expected = [[outcome.name, number] for number in range(STREAM_PARTS)]
            else:
                result = await self._caller.call(order.skill, request, **options)
                expected = b"%b %d " % (name, order.request_bytes) + payload(order.result_bytes)
            outcome.error = None if result == expected else f"a wrong result: {result[:40]}"
        except Exception as failure:
            outcome.error = repr(failure)
        outcome.seconds = now() - began
        return outcome

    def _begin(self, call):
        """Records a handler's start. Returns the record, the seconds of work and the result."""
        head, _, body = call.input.partition(b"\n")
        name, seconds, result_bytes = head.split()
        run = Run(name.decode(), call.attempt)
        self._runs.append(run)
        if body != payload(len(body)):
            raise ValueError("the request is damaged")
        result = b"%b %d " % (name, len(body)) + payload(int(result_bytes))
        return run, None if seconds == b"None" else float(seconds), result

    async def _work(self, seconds):
        await (self._released.wait() if seconds is None else asyncio.sleep(seconds))

    async def _answer(self, call):
        run, seconds, result = self._begin(call)
        await self._work(seconds)
        run.is_finished = True
        return result

    async def _stream(self, call):
        run, seconds, _ = self._begin(call)
        for number in range(STREAM_PARTS):
            yield [run.name, number]
            await self._work(seconds and seconds / STREAM_PARTS)
        run.is_finished = True


async def _run_method(site, key, regions, method, arguments, options):
    if key not in site.kept:
        site.kept[key] = Agents(site, key, regions)
    return await method(site.kept[key], *arguments, **options)


@dataclasses.dataclass
class History:
    outcomes: list
    runs: list

    def failures(self):
        return [f"{outcome.name}: {outcome.error}" for outcome in self.outcomes if outcome.error]

    def restarts(self):
        """The calls whose handlers were interrupted, ran twice, or ran in a later attempt."""
        starts = collections.Counter(run.name for run in self.runs)
        return sorted({run.name for run in self.runs if run.attempt > 1 or not run.is_finished or starts[run.name] > 1})

    def check(self, r, title):
        for what, wrong, among in (
            ("every call gets its result", self.failures(), self.outcomes),
            ("every handler finishes in its first attempt", self.restarts(), self.runs),
        ):
            detail = f"not {len(wrong)} of {len(among)}: {wrong[:6]}" if wrong else len(among)
            r.check(f"{title}: {what}", among and not wrong, detail)


class Jobs:
    """Directs one tenant's `Agents` from the lab's process. The agents get an address in every region."""

    def __init__(self, lab, key):
        self._lab = lab
        self._key = key

    async def run(self, region, method, *arguments, **options):
        """Runs a method of `Agents` in a region."""
        return await self._lab.site[region].run(_run_method, self._key, self._lab.regions, method, arguments, options)

    async def _everywhere(self, method, *arguments):
        return await asyncio.gather(*(self.run(region, method, *arguments) for region in self._lab.site))

    async def _history(self, seconds):
        outcomes = await self._everywhere(Agents.outcomes, seconds)
        runs = await self._everywhere(Agents.runs)
        return History(list(itertools.chain(*outcomes)), list(itertools.chain(*runs)))

    async def until_started(self, seconds=90):
        """Waits until each call that was made so far has reached a handler or failed."""
        deadline = now() + seconds
        waiting = {outcome.name for outcome in (await self._history(0)).outcomes}
        while waiting:
            if now() > deadline:
                raise TimeoutError(f"no handler has started for {sorted(waiting)[:6]}")
            await asyncio.sleep(0.5)
            history = await self._history(0)
            waiting -= {run.name for run in history.runs}
            waiting -= {outcome.name for outcome in history.outcomes if outcome.seconds < math.inf}

    async def finish(self, seconds=60):
        """Ends the load, lets the handlers return, waits for the open calls, and closes the agents."""
        await self._everywhere(Agents.release)
        history = await self._history(seconds)
        await self._everywhere(Agents.close)
        return history
