#!/usr/bin/env python3
"""Calls in Python: handles, progress, delays, keys, handler errors, retry policies, groups and nested calls."""

import asyncio
import functools
import pickle
import socket
import sys
import threading
import time

from kit.node import poll
from kit.package import SOON, code_of, raised, run_cases, use_package

ARGUMENTS = use_package(__doc__)

from kit.serving import agent, echo, in_loop, refusing_url, serving, settings  # noqa: E402
from posthouse import Agent, HandlerError, Retry, RetryPolicy  # noqa: E402


def handles(case):
    runs = []
    may_end = threading.Event()

    def render(call):
        runs.append(call.input)
        call.report_progress({"too much": code_of(call.report_progress, bytes(4097))})
        yield "one"
        may_end.wait(SOON)
        yield "two"

    serving(case, render, concurrency=1)
    caller = agent(case, "caller")
    job = caller.submit(case.name, "job")
    poll(SOON, lambda: job.status().progress)
    now = job.status()
    case.same("a running job", (now.state, now.attempt, now.progress), ("running", 1, {"too much": "ValueError"}))
    dropped = caller.submit(case.name, "dropped")
    case.same("one behind it", (dropped.status().state, dropped.cancel()), ("waiting", True))
    case.same("once it is cancelled", (dropped.status().state, code_of(dropped.result)), ("cancelled", "cancelled"))
    waits = [code_of(job.result, 0), code_of(job.result, 0.2), code_of(caller.call, case.name, key=job.key, wait=0.2)]
    case.same("a wait ends, and the job goes on", (waits, job.status().state), (["timeout"] * 3, "running"))
    parts = job.stream()
    case.same("its stream begins before its end", next(parts), "one")
    may_end.set()
    case.same("and goes on", list(parts), ["two"])
    again = agent(case, "caller").handle(case.name, job.key)
    case.same("a replica of the caller finds it", (again.result(), again.status().state), (["one", "two"], "succeeded"))
    for skill in (case.name, "never-served"):
        none = caller.handle(skill, "none")
        answers = [none.status().state, code_of(none.result, SOON), code_of(list, none.stream(SOON)), none.cancel()]
        case.same(f"an unknown key of {skill}", answers, ["unknown", "not_found", "not_found", False])
    case.same("no question has started a call", runs, ["job"])


def times(case):
    worker = serving(case, lambda call: time.monotonic())
    began = time.monotonic()
    case.check("a delayed job runs after its delay", worker.submit(case.name, delay=0.5).result() - began > 0.45)
    case.same("and says so before", worker.submit(case.name, delay=600, timeout=1).status().state, "delayed")
    error = raised(worker.submit, "never-served", wait=0.3)
    case.check("submit has a wait of its own, and its error has the key", error.code == "timeout" and error.key, error)
    woken = []

    async def stalling():
        yield b"part"
        woken.append(await asyncio.sleep(SOON))

    code = code_of(worker.call, case.name, stalling(), timeout=0.3)
    case.same("a request that stalls ends with its call", (code, woken), ("timeout", []))
    cut_off = agent(case, "cut-off", url=refusing_url(case), relay=refusing_url(case))
    case.same("also before the agent has signed in", code_of(cut_off.submit, case.name, wait=0.3), "timeout")


@in_loop
async def silence(case):
    listeners = [case.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(2)]
    first, second = (f"http://127.0.0.1:{one.getsockname()[1]}" for one in listeners)
    async with Agent(**settings(case, "caller", url=second, relay=second)) as caller:
        waiting = asyncio.gather(Agent(**settings(case, "opener", url=first)).open(), caller.call(case.name))
        for what, url in {"open()": first, "the first call": second}.items():
            is_logged = functools.partial(case.log.has, f"{url} has not answered")
            case.check(f"{what} logs a silent token API", await asyncio.to_thread(poll, SOON, is_logged))
        waiting.cancel()
        await asyncio.gather(waiting, return_exceptions=True)


def keys(case):
    worker = serving(case, echo, max_input=100)
    call = functools.partial(worker.call, case.name)
    results = [call(1, key="k"), call(2, key="k"), call(1, key="k", strict_key=True)]
    case.same("a key has one result", results, [1, 1, 1])
    case.same("strictly, another request is an error", code_of(call, 2, key="k", strict_key=True), "key_reused")
    case.same("a refusal is no result", [code_of(call, bytes(200), key="r"), call(3, key="r")], ["too_large", 3])


def bad_input(case):
    worker = serving(case, echo)
    submit = functools.partial(code_of, worker.submit, case.name)
    skill = functools.partial(code_of, worker.skill, "other")
    policy = functools.partial(code_of, RetryPolicy)
    wanted = {
        "ValueError": [
            submit(group=""),
            submit(affinity="a\0b"),
            submit(wait=float("nan")),
            code_of(worker.handle, case.name, ""),
            skill(attempt_timeout=0),
            policy(factor=0.5),
            policy(initial=60),
        ],
        "TypeError": [submit(group=7), submit(delay="1"), skill(retry=OSError), skill(on_stop=1), policy(on=OSError())],
        "bad_request": [submit(group="a", affinity="b"), submit(delay=8 * 86_400), submit(group="x" * 2000)],
    }
    for code, found in wanted.items():
        case.same(f"bad input raises {code}", found, [code] * len(found))
    refusals = [raised(Retry, "1"), raised(worker.handle(case.name, "k").status, wait="1")]
    case.same("the error names the argument", [str(error).split()[0] for error in refusals], ["after", "wait"])


class OutOfStock(HandlerError):
    pass


def errors(case):
    runs = []
    failures = {
        "plain": KeyError("lamp"),
        "data": OutOfStock("no lamps", data={"días": 3}),
        "no JSON": HandlerError("odd", data=object()),
        "large": HandlerError("odd", data="x" * 70_000),
        "group": ExceptionGroup("outer", [Retry(), ExceptionGroup("inner", [OutOfStock("a", 1), ValueError("b")])]),
        "side task": asyncio.CancelledError(),
    }

    async def fail(call):
        runs.append(call.input)
        raise failures[call.input]

    worker = serving(case, fail)
    got = {name: pickle.loads(pickle.dumps(raised(worker.call, case.name, name, key=name))) for name in failures}
    case.same(
        "an error keeps its type and data",
        {name: (error.type, error.data) for name, error in got.items()},
        {
            "plain": ("KeyError", None),
            "data": ("OutOfStock", {"días": 3}),
            "no JSON": ("HandlerError", None),
            "large": ("HandlerError", None),
            "group": ("OutOfStock", 1),
            "side task": ("CancelledError", None),
        },
    )
    case.check("a group has its members' texts", "OutOfStock: a; ValueError: b" in str(got["group"]), got["group"])
    case.same("none is retried", runs, list(failures))
    case.same("the status knows of it", worker.handle(case.name, "data").status().state, "failed")


def retries(case):
    starts = []

    async def flaky(call):
        starts.append(time.monotonic())
        match call.input:
            case "once" if call.attempt == 1:
                raise ExceptionGroup("both", [ConnectionResetError(), Retry(0.01)])
            case "always":
                raise ConnectionResetError(f"last: {call.is_last_attempt}")
            case "other":
                raise ValueError(f"attempt {call.attempt}")
            case "limited" if call.attempt < 5:
                raise Retry(0.01, counts=False)
            case "hangs" if call.attempt == 1:
                await asyncio.sleep(600)
        return call.attempt

    worker = serving(case, flaky, attempts=2, retry=RetryPolicy(initial=1), attempt_timeout=0.5)
    call = functools.partial(worker.call, case.name, timeout=SOON)
    error = raised(call, "always")
    case.check("the last attempt's exception is the error", "ConnectionResetError: last: True" in str(error), error)
    case.check("the policy sets the pause", starts[1] - starts[0] > 0.45, starts)
    case.check("other exceptions are not retried", "attempt 1" in str(raised(call, "other")))
    case.same("a group of retried exceptions is retried", call("once"), 2)
    case.same("a rate limit uses up no attempt", call("limited"), 5)
    case.same("an attempt that runs too long is retried", call("hangs"), 2)
    worker.skill("choosy", retry=RetryPolicy(lambda error: str(error) == "attempt 1", initial=0))(flaky)
    worker.start()
    case.check("a function can choose the exceptions", "attempt 2" in str(raised(worker.call, "choosy", "other")))


def retry_log(case):
    async def busy(call):
        match call.attempt:
            case 1:
                try:
                    raise KeyError("implicit")
                except KeyError:
                    raise Retry(0.01)  # noqa: B904
            case 2:
                raise ExceptionGroup("both", [ConnectionResetError("sibling"), Retry(0.01)])
            case 3:
                raise Retry(0.01, counts=False)
        raise Retry() from OSError("explicit")

    error = raised(serving(case, busy, attempts=3, retry=RetryPolicy()).call, case.name, timeout=SOON)
    case.check("a dead letter has a remedy", error.code == "dead_letter" and "queue call" in error.remedy, error)
    records = [one for one in case.log.records if error.call_id in one.getMessage()]
    case.same("only the last retry warns", [one.levelname for one in records], ["INFO", "INFO", "DEBUG", "WARNING"])
    for cause in ("KeyError: 'implicit'", "ConnectionResetError: sibling", "OSError: explicit"):
        case.check(f"the log has the cause {cause}", any(cause in one.getMessage() for one in records))
    case.check("the warning has a traceback", bool(records and records[-1].exc_info))


@in_loop
async def groups(case):
    steps = []

    async def step(replica, call):
        steps.append(call.input)
        await asyncio.sleep(0.005)
        steps.append(call.input)
        return f"{replica} {call.affinity} {call.group}"

    for replica in "ab":
        serving(case, functools.partial(step, replica))
    async with Agent(**settings(case, "caller")) as caller:
        seen = set(await asyncio.gather(*(caller.call(case.name, number, group="g") for number in range(20))))
        case.same("a new agent's group runs one at a time, in order", steps, sorted([*range(20)] * 2))
        case.check("at one replica", seen in ({"a None g"}, {"b None g"}), seen)
        jobs = await asyncio.gather(*(caller.submit(case.name, affinity="k") for _ in range(20)))
        seen = {await job.result() for job in jobs}
        case.check("and so do calls with one affinity key", seen in ({"a k None"}, {"b k None"}), seen)


def nested(case):
    children = []
    worker = agent(case, "worker")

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
    case.check("a nested call inherits the deadline", tied.deadline < time.monotonic() + 70 < detached.deadline)
    job.cancel()
    case.check("and the cancellation", poll(SOON, lambda: tied.is_cancelled) and not detached.is_cancelled)
    case.same("a skill that waits for its own slot is told so", worker.call("recurse", timeout=SOON), "no_free_slot")
    worker.close(0)


if __name__ == "__main__":
    cases = [retries, retry_log, silence, nested, handles, times, keys, bad_input, errors, groups]
    sys.exit(run_cases("python-jobs", ARGUMENTS, cases, lanes=3))
