"""Workers in processes of their own, which get signals in the middle of a job.

A worker drains on SIGTERM."""

import json
import os
import pathlib
import signal
import subprocess
import sys
import time

import pytest
from harness.package import SOON

WORKER = """
import asyncio, atexit, json, multiprocessing, signal, sys, time, posthouse
settings = json.loads(sys.argv[1])
skill, mode = sys.argv[2:]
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
        agent.skill(skill, attempts=1)(work)
        await agent.serve(0 if mode == "blocked" else 20)
        await asyncio.sleep(60 if mode == "lingers" else 0)
async def never_close():
    agent = await posthouse.Agent(**settings).open()
    agent.skill(skill, attempts=2)(work)
    await agent.start()
    await asyncio.sleep(60)
if mode in ("handles", "exits"):
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(7))
    atexit.register(time.sleep, 1)  # the library sends its last frames
if mode == "threaded":
    with posthouse.BlockingAgent(**settings) as agent:
        agent.skill(skill, attempts=1)(work)
        agent.serve()
else:
    asyncio.run(never_close() if mode == "exits" else main())
sys.exit(signal.getsignal(signal.SIGTERM) is not signal.SIG_DFL)
"""


@pytest.fixture
def terminate(sandbox, skill, settings, new_agent):
    def run(mode, launcher=(), pause=0):
        """Sends SIGTERM to a worker in the middle of a job. Returns its exit status and the job."""
        line = [*launcher, sys.executable, "-c", WORKER, json.dumps(settings("worker")), f"{skill}-{mode}", mode]
        process = sandbox.enter_context(subprocess.Popen(line, stdout=subprocess.PIPE))
        sandbox.callback(process.kill)
        job = new_agent("caller").submit(f"{skill}-{mode}", wait=SOON)
        process.stdout.readline()
        time.sleep(pause)
        pid = process.pid
        os.kill(int(pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text()) if launcher else pid, signal.SIGTERM)
        return process.wait(SOON), job

    return run


@pytest.mark.parametrize(("mode", "result"), [("plain", "done"), ("threaded", "done"), ("forks", -signal.SIGTERM)])
def test_sigterm_drains_a_worker(terminate, mode, result):
    status, job = terminate(mode)
    assert (status, job.result(SOON)) == (0, result)


def test_a_programs_own_sigterm_handler_stays(new_agent, terminate):
    assert terminate("handles")[0] == 7, "the program's own handler stays"
    _, job = terminate("exits", pause=0.3)
    successor = new_agent("worker")
    successor.skill(job.skill, attempts=2)(lambda call: [call.attempt, call.is_last_attempt])
    successor.start()
    assert job.result(SOON) == [2, False], "and its sys.exit() costs the running call no attempt"


def test_sigterm_ends_a_program_that_goes_on_after_serve(terminate):
    status, job = terminate("lingers")
    assert (status, job.result(SOON)) == (143, "done")


def test_sigterm_ends_a_worker_that_cannot_drain(terminate):
    # Python would handle a signal that comes just before the sleep only after it.
    assert terminate("blocked", pause=1)[0] == 143


def test_sigterm_drains_a_worker_that_is_pid_1(terminate):
    # As in a container, /proc belongs to the namespace: libdispatch ends a process whose threads are not there.
    launcher = ["unshare", "--pid", "--mount-proc", "--kill-child"]
    if subprocess.run([*launcher, "true"]).returncode:
        pytest.skip("requires a PID namespace")
    status, job = terminate("init", launcher)
    assert (status, job.result(SOON)) == (0, "done")


HOLDER = """
import json, sys, time, posthouse
with posthouse.BlockingAgent(**json.loads(sys.argv[1])) as agent:
    @agent.skill(sys.argv[2], lease=2, attempts=2)
    def hold(call):
        print("begun", flush=True)
        time.sleep(60)
    agent.serve()
"""


@pytest.mark.parametrize("fault", ["SIGKILL", "SIGSTOP"])
def test_a_silent_workers_call_moves_after_its_lease_and_has_lost_an_attempt(
    sandbox, skill, settings, new_agent, serving, fault
):
    line = [sys.executable, "-c", HOLDER, json.dumps(settings("worker")), skill]
    process = sandbox.enter_context(subprocess.Popen(line, stdout=subprocess.PIPE))
    sandbox.callback(process.kill)
    job = new_agent("caller").submit(skill)
    process.stdout.readline()
    process.send_signal(signal.Signals[fault])
    serving(lambda call: [call.attempt, call.is_last_attempt], attempts=2)
    # The default lease would last 10 s.
    assert job.result(8) == [2, True]
