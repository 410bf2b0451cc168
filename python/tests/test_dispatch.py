"""A skill's limits, a call's own attempts, refusals between releases, and the retry of failed jobs."""

import dataclasses
import json
import math
import pickle
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.node import poll
from harness.package import SOON, code_of, raised
from harness.serving import echo
from posthouse import Agent, BlockingAgent, Call, CallError, PosthouseError, Retry
from posthouse.integrations._bridge.client import Errand
from posthouse.integrations._bridge.link import Link
from posthouse.integrations._bridge.wire import Envelope, OutcomeUnknown, Signal


@pytest.mark.parametrize("option", ["rate", "max_running", "max_waiting"])
def test_an_invalid_limit_is_named(settings, option):
    agent = Agent(**settings("worker"))
    for value in [0, -1, math.nan, math.inf, 10**400, True, "3", 1e-9]:
        with pytest.raises((TypeError, ValueError), match=f"{option} must"):
            agent.skill("work", **{option: value})


@pytest.mark.parametrize("after", [(), (0,), (-1,), (None,), (math.nan,)])
def test_a_pause_requires_a_time(after):
    with pytest.raises(ValueError):
        Retry(*after, pause_skill=True)


def test_a_rate_holds_the_second_call_back(skill, serving):
    worker = serving(echo, rate=0.00001)
    assert worker.call(skill, 1) == 1
    assert "rate limit" in worker.submit(skill, 2).status().detail


@pytest.mark.quick
def test_a_full_backlog_says_when_to_call_again(skill, serving, gate):
    worker = serving(gate.handle, max_running=1, max_waiting=1)
    worker.submit(skill, 1)
    gate.wait_for()
    second = worker.submit(skill, 2)
    assert "max_running" in second.status().detail
    for method in (worker.call, worker.submit):
        error = pickle.loads(pickle.dumps(raised(method, skill, 3)))
        assert (type(error), error.code) == (CallError, "overloaded")
        assert f"{error.retry_after:.1f} s" in str(error)
    gate.open()
    assert second.result(wait=SOON) == 2
    assert gate.inputs == [1, 2]


def test_a_pause_precedes_the_free_slot(skill, serving, gate):
    async def limited(call):
        await gate.handle(call)
        raise ExceptionGroup("both", [Retry(), Retry(600, counts=False, pause_skill=True)])

    worker = serving(limited, concurrency=1)
    first, second = (worker.submit(skill, number) for number in (1, 2))
    gate.open()
    assert poll(SOON, lambda: first.status().state == "delayed")
    assert "paused the skill" in second.status().detail
    assert gate.inputs == [1]


def test_a_caller_can_only_lower_the_attempts(skill, serving):
    def last(call):
        if not call.is_last_attempt:
            raise Retry(0.001)
        return call.attempt

    worker = serving(last, attempts=3)
    assert [worker.call(skill, "", attempts=limit) for limit in (1, 2, 9, None)] == [1, 2, 3, 3]
    assert list(worker.stream(skill, "", attempts=2)) == [2]
    assert worker.submit(skill, "", attempts=2).result(wait=SOON) == 2
    for value in [0, -1, 101, 1.5, math.nan, True]:
        with pytest.raises((TypeError, ValueError), match="attempts must"):
            worker.call(skill, "", attempts=value)


def test_a_request_that_stalls_its_worker_is_loaded_once(skill, serving, new_agent):
    loads = []

    @dataclasses.dataclass
    class Batch:
        size: int

        def __post_init__(self):
            loads.append(poll(SOON, lambda: worker.health.skills[skill].state == "stalled"))

    async def index(call: Call[Batch]):
        return call.attempt

    worker = serving(index, attempts=1)
    assert new_agent("caller").call(skill, {"size": 1}, timeout=SOON) == 1
    assert loads == [True]


def test_no_handler_follows_a_load_that_outlasts_its_attempt(skill, serving, new_agent):
    caller = new_agent("caller")
    runs = []

    @dataclasses.dataclass
    class Batch:
        is_slow: bool

        def __post_init__(self):
            poll(SOON, lambda: not self.is_slow or has_failed)

    async def index(call: Call[Batch]):
        runs.append(call.input.is_slow)

    has_failed = False
    serving(index, attempts=1, attempt_timeout=1)
    assert code_of(caller.call, skill, {"is_slow": True}, timeout=SOON) == "dead_letter"
    has_failed = True
    caller.call(skill, {"is_slow": False})
    assert runs == [False]


@pytest.mark.parametrize(
    "strict", [{"input_schema": {"type": "integer"}}, {"max_input": 2}, {"requires_verified": True}], ids=str
)
def test_a_refused_call_goes_to_another_release(skill, serving, new_agent, strict):
    serving(echo, listed=False, attempts=1, **strict)
    serving(lambda call: call.attempt, listed=False, attempts=1)
    caller = new_agent("caller")
    assert [caller.call(skill, "text", affinity=str(number)) for number in range(6)] == [1] * 6


def test_a_change_of_trust_makes_another_release(skill, serving, new_agent):
    workers = [serving(echo, requires_verified=True) for _ in range(2)]
    caller = new_agent("caller")
    assert code_of(caller.call, skill, 0) == "unverified_caller"
    workers[1].trust("caller", "acme", caller.fingerprint)
    # A worker states a change within a tick, for which this call of an unserved skill waits.
    assert code_of(workers[1].call, f"{skill}-unserved", 0, timeout=0.5) == "timeout"
    assert [caller.call(skill, 0, affinity=str(number)) for number in range(6)] == [0] * 6


def test_the_one_worker_that_trusts_a_newcomer_hands_the_secret_over(skill, serving, new_agent):
    newcomer = new_agent("worker", "new")
    serving(echo)
    serving(echo)
    trusting = new_agent("worker")
    trusting.trust("worker", "acme", newcomer.fingerprint)
    for agent in [trusting, newcomer]:
        agent.skill(skill)(echo)
        agent.start()
        assert agent.fingerprints == trusting.fingerprints


def test_a_newcomer_outwaits_a_full_backlog(skill, serving, new_agent, log, gate):
    first = serving(gate.handle, concurrency=1, max_waiting=1)
    newcomer = new_agent("worker", "new")
    first.trust("worker", "acme", newcomer.fingerprint)
    first.submit(skill, 1)
    gate.wait_for()
    first.submit(skill, 2)
    newcomer.skill(skill)(echo)
    with ThreadPoolExecutor() as pool:
        starting = pool.submit(newcomer.start)
        assert poll(SOON, lambda: log.has("waits for its secret"))
        gate.open()
        starting.result(SOON)


@pytest.mark.parametrize("failing", ["handler", "check"])
def test_a_retried_job_runs_at_the_process_that_failed_it(skill, relay, cli, failing):
    broken = {failing}

    @dataclasses.dataclass
    class Order:
        item: str

        def __post_init__(self):
            if "check" in broken:
                raise ValueError("unknown item")

    def order(call: Call[Order]):
        yield f"broken: {bool(broken)}"
        if broken:
            raise KeyError(call.input.item)

    with BlockingAgent(credential=relay.credential(skill, serves=skill)) as agent:
        agent.skill(skill, attempts=1)(order)
        agent.start()
        job = agent.submit(skill, {"item": "lamp"})
        assert code_of(job.result, wait=SOON) == ("call_failed" if failing == "handler" else "invalid_request")
        broken.clear()
        assert cli("queue", "retry", f"acme/{skill}", "--failed")["calls"] == 1
        assert job.result(wait=SOON) == list(job.stream()) == ["broken: False"]
        assert agent.call(skill, {"item": "lamp"}, key=job.key) == ["broken: False"]
        assert job.status().state == "succeeded"


def test_a_cancellation_spares_another_spelling_of_its_key(skill, serving, new_agent, log):
    caller = new_agent("caller")
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(caller.call, skill, 1, key="caf\u00e9", timeout=SOON)
        assert poll(SOON, lambda: log.has("wait for the first worker"))
        assert not caller.handle(skill, "cafe\u0301").cancel()
        serving(echo)
        assert waiting.result() == 1


def test_a_directory_refuses_another_spelling_of_its_agent(settings):
    with BlockingAgent(**settings("caf\u00e9", "home")):
        pass
    with pytest.raises(PosthouseError, match="belongs to agent"), BlockingAgent(**settings("cafe\u0301", "home")):
        pass


def test_the_shell_has_the_limits(skill, relay, programs, sandbox, show_queue):
    variables = {"POSTHOUSE_CREDENTIAL": relay.credential(skill, serves=skill), "PATH": "/usr/bin:/bin"}
    tool = [programs / "posthouse", "skill"]

    def run(*words):
        return subprocess.run([*tool, *words], env=variables, capture_output=True, text=True, timeout=SOON)

    for option, value in [("--rate", "nan"), ("--rate", "0"), ("--max-running", "0"), ("--max-waiting", "1.5")]:
        done = run("serve", skill, option, value, "--", "cat")
        assert done.returncode == 2 and option in done.stderr
    limits = ["--rate", "0.00001", "--max-running", "2", "--max-waiting", "1"]
    # The status 75 asks for a retry.
    line = [*tool, "serve", skill, *limits, "--", "sh", "-c", "exit 75"]
    sandbox.callback(sandbox.enter_context(subprocess.Popen(line, env=variables)).terminate)
    assert "call_failed" in run("call", skill, "a", "--attempts", "1").stderr
    assert run("submit", skill, "b").returncode == 0
    done = run("call", skill, "c", "-o", "json")
    error = json.loads(done.stdout or done.stderr)["error"]
    assert error["code"] == "overloaded" and error["retry_after_ms"] > 0
    assert show_queue()["max_running"] == 2


def test_an_unsent_call_has_a_reason(skill, new_agent):
    error = raised(new_agent("caller").call, f"acme/{skill}", 1, timeout=0.2)
    assert (error.code, error.reason, error.retry_after) == ("timeout", "call_unsent", None)


def test_a_bridge_decides_by_code_and_reason():
    def outcome(code, reason="", **envelope):
        error = CallError("any words", code)
        error.reason = reason
        try:
            return Errand(Link(None, "acme/tools"), 1)._recover(error, Envelope(**envelope))
        except CallError as final:
            return type(final)

    assert outcome("timeout") is outcome("cancelled") is OutcomeUnknown
    assert outcome("timeout", "call_unsent") is outcome("overloaded") is CallError
    assert outcome("cancelled", "caller_lapsed") is Signal.LOST
    assert outcome("overloaded", feed="f", replica="r") is Signal.BUSY
