"""Handlers' errors, retry policies and dead letters.

A call is retried by its policy, and becomes a dead letter when its attempts are used up."""

import asyncio
import functools
import itertools
import pickle
import sys
import time
import urllib.request

import pytest
from harness.node import poll
from harness.package import SOON, code_of, raised
from posthouse import HandlerError, Retry, RetryPolicy


class OutOfStock(HandlerError):
    pass


@pytest.mark.quick
def test_an_error_keeps_its_type_and_data(skill, serving):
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

    worker = serving(fail)
    got = {name: pickle.loads(pickle.dumps(raised(worker.call, skill, name, key=name))) for name in failures}
    assert {name: (error.type, error.data) for name, error in got.items()} == {
        "plain": ("KeyError", None),
        "data": ("OutOfStock", {"días": 3}),
        "no JSON": ("HandlerError", None),
        "large": ("HandlerError", None),
        "group": ("OutOfStock", 1),
        "side task": ("CancelledError", None),
    }, "an error keeps its type and data"
    assert "OutOfStock: a; ValueError: b" in str(got["group"]), ("a group has its members' texts", got["group"])
    assert runs == list(failures), "none is retried"
    assert worker.handle(skill, "data").status().state == "failed", "the status knows of it"


def test_a_policy_decides_what_is_retried(skill, serving):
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

    worker = serving(flaky, attempts=2, retry=RetryPolicy(initial=1), attempt_timeout=0.5)
    call = functools.partial(worker.call, skill, timeout=SOON)
    error = raised(call, "always")
    assert "ConnectionResetError: last: True" in str(error), f"the last attempt's exception is the error: {error}"
    assert starts[1] - starts[0] > 0.45, f"the policy sets the pause: {starts}"
    assert "attempt 1" in str(raised(call, "other")), "other exceptions are not retried"
    assert call("once") == 2, "a group of retried exceptions is retried"
    assert call("limited") == 5, "a rate limit uses up no attempt"
    assert call("hangs") == 2, "an attempt that runs too long is retried"
    worker.skill("choosy", retry=RetryPolicy(lambda error: str(error) == "attempt 1", initial=0))(flaky)
    worker.start()
    assert "attempt 2" in str(raised(worker.call, "choosy", "other")), "a function can choose the exceptions"


@pytest.mark.quick
def test_retries_are_logged_with_their_causes(skill, serving, log):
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

    error = raised(serving(busy, attempts=3, retry=RetryPolicy()).call, skill, timeout=SOON)
    assert error.code == "dead_letter" and "queue call" in error.remedy, f"a dead letter has a remedy: {error}"
    records = [one for one in log.records if error.call_id in one.getMessage()]
    assert [one.levelname for one in records] == ["INFO", "INFO", "DEBUG", "WARNING"], "only the last retry warns"
    for cause in ("KeyError: 'implicit'", "ConnectionResetError: sibling", "OSError: explicit"):
        assert any(cause in one.getMessage() for one in records), f"the log has the cause {cause}"
    assert bool(records and records[-1].exc_info), "the warning has a traceback"


@pytest.mark.own_relay
def test_dead_letters_can_be_listed_purged_and_retried(relay, skill, new_agent, serving, cli, show_queue):
    is_well = []

    def flaky(call):
        if not is_well:
            raise Retry(0.01)
        return call.attempt

    serving(flaky, attempts=2, agent_changes={"key_update_interval": 1})
    caller = new_agent("caller")
    assert [code_of(caller.call, skill, key=key) for key in "ab"] == ["dead_letter"] * 2, (
        "the last attempt leaves a dead letter"
    )
    listed = cli("queue", "ls", "acme/test")
    assert [(one["workers"], one["dead"], one["retries"]) for one in listed] == [(1, 2, 2)], "queue ls"
    metrics = urllib.request.urlopen(relay.api_url + "/metrics", timeout=SOON).read().decode()
    assert "posthouse_queue_dead_letters 0" not in metrics and "posthouse_call_retries_total" in metrics, "metrics"
    last = show_queue()["dead_letters"][1]["id"]
    exits = [
        cli("queue", *words)
        for words in (["purge", f"acme/{skill}"], ["show", "acme/nothing"], ["retry", f"acme/{skill}", "0" * 32])
    ]
    assert isinstance(exits[0], int) and exits[1:] == [3, 3], (
        f"purge asks first; a wrong queue or call is not found: {exits}"
    )
    assert cli("queue", "purge", f"acme/{skill}", last, "--yes")["calls"] == 1, "queue purge"
    time.sleep(3.5)
    is_well.append(True)
    assert cli("queue", "retry", f"acme/{skill}")["calls"] == 1, "queue retry"
    assert caller.call(skill, key="a") == 3, "the call is answered, three keys later"


def test_a_call_has_five_attempts_with_one_id_request_and_deadline(skill, serving):
    calls = []

    def busy(call):
        calls.append(call)
        raise Retry(0.01)

    job = serving(busy).submit(skill, "same")
    error = raised(job.result, SOON)
    assert (error.code, job.status().state) == ("dead_letter", "dead_letter")
    assert [(call.attempt, call.is_last_attempt) for call in calls] == [(n, n == 5) for n in range(1, 6)]
    assert {(call.id, call.input) for call in calls} == {(error.call_id, "same")}
    assert calls[-1].deadline == pytest.approx(calls[0].deadline, abs=5)


@pytest.mark.parametrize(
    ("policy", "failure", "attempts"),
    [
        pytest.param(None, ConnectionError(), 1, id="no policy"),
        pytest.param(RetryPolicy(LookupError, initial=0), KeyError(), 2, id="a subclass"),
        pytest.param(RetryPolicy(LookupError, initial=0), ConnectionError(), 1, id="another class"),
        pytest.param(RetryPolicy(lambda error: 1 / 0), KeyError(), 1, id="a function that raises"),
        pytest.param(RetryPolicy(), ExceptionGroup("", [ConnectionError(), KeyError()]), 1, id="a mixed group"),
        pytest.param(
            RetryPolicy(), ExceptionGroup("", [ConnectionError(), Retry(0.01, counts=False)]), 2, id="an error counts"
        ),
        pytest.param(None, ExceptionGroup("", [Retry(0.01), Retry(0.01, counts=False)]), 2, id="one retry counts"),
    ],
)
def test_how_often_a_failing_handler_runs(skill, serving, policy, failure, attempts):
    calls = []

    def fail(call):
        calls.append(call)
        raise failure

    assert code_of(serving(fail, retry=policy, attempts=2).call, skill, timeout=SOON) in ("call_failed", "dead_letter")
    assert len(calls) == attempts


def test_pauses_grow_by_the_factor_up_to_the_maximum(skill, serving):
    starts = []

    def fail(call):
        starts.append(time.monotonic())
        raise ConnectionError

    worker = serving(fail, attempts=4, retry=RetryPolicy(initial=0.02, factor=100, maximum=1))
    assert code_of(worker.call, skill, timeout=SOON) == "call_failed"
    _, *capped = (later - earlier for earlier, later in itertools.pairwise(starts))
    # Jitter takes up to half of a pause.
    assert all(0.45 < pause < 5 for pause in capped), capped


def test_a_retry_pauses_for_its_longest_after_and_frees_the_slot(skill, serving):
    def pause(call):
        if call.input:
            raise ExceptionGroup("both", [Retry(0.01), Retry(call.input)])

    worker = serving(pause, concurrency=1)
    job = worker.submit(skill, 100)
    assert poll(SOON, lambda: job.status().state == "delayed")
    assert worker.call(skill, timeout=SOON) is None
    assert code_of(job.result, 0.6) == "timeout"
    assert job.status().attempt == 1


def test_a_retry_prefers_another_worker(skill, serving):
    replicas = []

    def work(replica, call):
        replicas.append(replica)
        if call.attempt == 1:
            raise Retry(0.01)

    workers = [serving(functools.partial(work, replica)) for replica in "ab"]
    for _ in range(4):
        workers[0].call(skill)
        assert sorted(replicas[-2:]) == ["a", "b"]


def test_the_attempt_timeout_cancels_the_handler_and_counts(skill, serving, gate):
    worker = serving(gate.handle, attempts=2, attempt_timeout=0.5)
    assert code_of(worker.call, skill, timeout=SOON) == "dead_letter"
    assert [call.is_cancelled for call in gate.calls] == [True, True]


def test_an_errors_text_is_cut_and_its_data_may_be_empty_or_large(skill, serving):
    def fail(call):
        raise HandlerError("#" * 20_000, data=call.input)

    worker = serving(fail)
    for data in (0, [], "x" * 65_000):
        error = raised(worker.call, skill, data)
        assert error.data == data
        assert 8_000 < str(error).count("#") <= 8_192


def test_a_handler_that_exits_or_returns_no_value_of_json_fails_only_its_call(skill, serving):
    endings = [sys.exit, iter([]).__next__, object, dict]
    worker = serving(lambda call: endings[call.input](), concurrency=1)
    assert [code_of(worker.call, skill, number, timeout=SOON) for number in range(4)] == ["call_failed"] * 3 + [""]
