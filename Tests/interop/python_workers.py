#!/usr/bin/env python3
"""Workers in Python: hooks, health, SIGTERM, cleanup, threads that outlive their calls, and a blocked event loop."""

import asyncio
import json
import os
import pathlib
import signal
import subprocess
import sys
import threading
import time
from unittest import mock

from kit.node import poll
from kit.package import SOON, code_of, run_cases, use_package

ARGUMENTS = use_package(__doc__)

from kit.serving import agent, cli, echo, in_loop, serving, settings  # noqa: E402
from posthouse import Agent  # noqa: E402


def state(case, worker):
    return worker.health.skills[case.name].state


@in_loop
async def lifecycle(case):
    events = []
    has_begun = asyncio.Event()
    worker = await Agent(**settings(case, "worker")).open()

    async def load():
        events.append(f"start hook, {state(case, worker)}")

    @worker.skill(case.name, on_start=load, on_stop=lambda: events.append(f"stop hook, {state(case, worker)}"))
    async def work(call):
        events.append(f"handler, {state(case, worker)}")
        has_begun.set()
        try:
            await asyncio.sleep(600)
        finally:
            await asyncio.sleep(0.2)
            events.append("cleanup")

    case.same("before its start a worker is not healthy", (worker.is_healthy, state(case, worker)), (False, "stopped"))
    await worker.start()
    serve = asyncio.create_task(worker.serve())
    job = agent(case, "caller").submit(case.name)
    await has_begun.wait()
    case.check("then it is", worker.is_healthy, worker.health)
    await asyncio.gather(worker.close(600), worker.close(0))
    wanted = ["start hook, starting", "handler, serving", "cleanup", "stop hook, draining"]
    case.same("close() waits for the cleanup, and each hook runs once", events, wanted)
    case.same("serve() returns", (await serve, worker.is_healthy), (None, False))
    serving(case, lambda call: call.attempt)
    case.same("the next replica sees the second attempt", job.result(SOON), 2)


@in_loop
async def interrupted_starts(case):
    stopped = []
    worker = agent(case, "worker")
    worker.skill("first", on_stop=lambda: stopped.append("first"))(echo)
    worker.skill("second", on_stop=lambda: 1 / 0)(echo)
    worker.skill("third", on_start=lambda: {}["model"], on_stop=lambda: stopped.append("third"))(echo)
    case.same("a failed start hook undoes those before it", (code_of(worker.start), stopped), ("KeyError", ["first"]))
    async with Agent(**settings(case, "slow")) as slow:
        slow.skill(case.name, on_start=asyncio.Event().wait)(echo)
        serve = asyncio.create_task(slow.serve())
        await asyncio.sleep(0.1)
    case.same("a close ends a start hook that hangs", (await serve, state(case, slow)), (None, "stopped"))


def threads(case):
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

    worker = serving(case, work, concurrency=1)
    for kind in ("function", "generator"):
        calls.clear()
        first = worker.submit(case.name, kind)
        poll(SOON, lambda: calls)
        time.sleep(0.2)
        first.cancel()
        poll(SOON, lambda: calls[0].is_cancelled)
        second = worker.submit(case.name)
        case.same(f"a cancelled {kind} holds its slot", (code_of(second.result, 0.7), len(calls)), ("timeout", 1))
        may_end.release()
        case.same("until its thread has ended", second.result(SOON), "done")


@in_loop
async def blocked_loop(case):
    caller = agent(case, "caller")
    async with Agent(**settings(case, "worker")) as worker:
        seen = asyncio.get_running_loop().create_future()
        runs = []

        @worker.skill(case.name, lease=4)
        async def work(call):
            runs.append(call.input)
            if call.input == "blocks":
                is_stalled = poll(SOON, lambda: state(case, worker) == "stalled")
                serving(case, lambda call: f"attempt {call.attempt} elsewhere")
                seen.set_result((is_stalled, before.result(SOON), behind.result(SOON)))
            return "here"

        await worker.start()
        # These block the loop, so that it reads the three leases at once.
        before, blocks, behind = [caller.submit(case.name, name) for name in ("before", "blocks", "behind")]
        time.sleep(0.2)
        case.same("a blocked loop holds up no neighbour", await seen, (True, "here", "attempt 1 elsewhere"))
        case.same("the handler that blocks keeps its call", await asyncio.to_thread(blocks.result, SOON), "here")
        case.check("the worker recovers", await asyncio.to_thread(poll, SOON, lambda: worker.is_healthy))
        case.same("and does not run what it gave back", runs, ["before", "blocks"])


def refusals(case):
    tenant, _ = case.new_tenant("own")
    key = cli(case, "key", "create", tenant)
    worker = serving(case, echo, agent_changes={"api_key": key["api_key"]})
    cli(case, "tenant", "suspend", tenant)
    case.check("a suspended worker says so", poll(SOON, lambda: state(case, worker) == "refused"), worker.health)
    cli(case, "tenant", "resume", tenant)
    case.check("and comes back by itself", poll(SOON, lambda: worker.is_healthy), worker.health)
    case.same("to answer calls", worker.call(case.name, 1), 1)
    cli(case, "key", "revoke", key["key_id"], "--yes")
    case.check("a revoked key stops it", poll(SOON, lambda: state(case, worker) == "stopped"), worker.health)
    case.same("and another start() raises", code_of(worker.start), "key_revoked")


def deleted_tenant(case):
    tenant, key = case.new_tenant("own")
    worker = serving(case, echo, name="orphan", agent_changes={"api_key": key})
    cli(case, "tenant", "delete", tenant, "--yes")
    case.check("a deleted tenant's worker is refused", poll(SOON, lambda: state(case, worker) == "refused"))
    case.check("and logs why", poll(SOON, lambda: case.log.has("the tenant was deleted")))
    lines = [record.getMessage() for record in case.log.records]
    case.same("it names no suspension", [line for line in lines if "orphan" in line and "suspend" in line], [])


WORKER = """
import asyncio, atexit, json, multiprocessing, signal, sys, time, posthouse
settings, mode = json.loads(sys.argv[1]), sys.argv[2]
async def work(call):
    print("begun", flush=True)
    if mode == "blocked":
        time.sleep(60)
    if mode == "forks":
        context = multiprocessing.get_context("fork")
        is_up = context.Event()
        child = context.Process(target=lambda: (is_up.set(), time.sleep(10)))
        child.start()
        is_up.wait()
        child.terminate()
        child.join()
        return child.exitcode
    await asyncio.sleep(60 if mode == "exits" else 1)
    return "done"
async def main():
    async with posthouse.Agent(**settings) as agent:
        agent.skill(mode, attempts=1)(work)
        await agent.serve(0 if mode == "blocked" else 20)
        await asyncio.sleep(60 if mode == "lingers" else 0)
async def never_close():
    agent = await posthouse.Agent(**settings).open()
    agent.skill(mode, attempts=2)(work)
    await agent.start()
    await asyncio.sleep(60)
if mode in ("handles", "exits"):
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(7))
    atexit.register(time.sleep, 1)  # the library sends its last frames
if mode == "threaded":
    with posthouse.BlockingAgent(**settings) as agent:
        agent.skill(mode, attempts=1)(work)
        agent.serve()
else:
    asyncio.run(never_close() if mode == "exits" else main())
sys.exit(signal.getsignal(signal.SIGTERM) is not signal.SIG_DFL)
"""


def terminate(case, mode, launcher=(), pause=0):
    """Sends SIGTERM to a worker in the middle of a job. Returns its exit status and the job."""
    line = [*launcher, sys.executable, "-c", WORKER, json.dumps(settings(case, "worker")), mode]
    process = case.enter_context(subprocess.Popen(line, stdout=subprocess.PIPE))
    case.callback(process.kill)
    job = agent(case, "caller").submit(mode, wait=SOON)
    process.stdout.readline()
    time.sleep(pause)
    pid = process.pid
    os.kill(int(pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text()) if launcher else pid, signal.SIGTERM)
    return process.wait(SOON), job


def sigterm(case):
    for mode, result in {"plain": "done", "threaded": "done", "forks": -signal.SIGTERM}.items():
        status, job = terminate(case, mode)
        case.same(f"SIGTERM drains a worker: {mode}", (status, job.result(SOON)), (0, result))


def own_handler(case):
    case.same("the program's own handler stays", terminate(case, "handles")[0], 7)
    _, job = terminate(case, "exits", pause=0.3)
    successor = agent(case, "worker")
    successor.skill("exits", attempts=2)(lambda call: [call.attempt, call.is_last_attempt])
    successor.start()
    case.same("and its sys.exit() costs the running call no attempt", job.result(SOON), [2, False])


def sigterm_with_other_work(case):
    status, job = terminate(case, "lingers")
    case.same("SIGTERM ends a program that goes on after serve()", (status, job.result(SOON)), (143, "done"))


def hung_stop_hook(case):
    worker = serving(case, echo, on_stop=asyncio.Event().wait)
    with mock.patch("posthouse._skill_server.HOOK_SECONDS", 2):
        worker.close()
    case.check("close() gives up a stop hook that hangs", case.log.has(f"the stop hook of {case.name}"))


def sigterm_when_blocked(case):
    case.same("SIGTERM ends a worker that cannot drain", terminate(case, "blocked")[0], 143)


def sigterm_as_init(case):
    launcher = ["unshare", "--pid", "--kill-child"]
    if subprocess.run([*launcher, "true"]).returncode:
        case.report.skip_part("SIGTERM as PID 1, which requires a PID namespace")
        return
    status, job = terminate(case, "init", launcher)
    case.same("SIGTERM drains a worker that is PID 1", (status, job.result(SOON)), (0, "done"))


if __name__ == "__main__":
    signals = [sigterm_with_other_work, sigterm_when_blocked, sigterm, sigterm_as_init, own_handler]
    cases = [refusals, deleted_tenant, hung_stop_hook, blocked_loop, threads, lifecycle, interrupted_starts]
    sys.exit(run_cases("python-workers", ARGUMENTS, signals + cases, lanes=3))
