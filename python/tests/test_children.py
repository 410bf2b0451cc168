"""A handler starts children through its call. A later attempt finds them again, and they end with their parent."""

import asyncio
import time

import pytest
from family import approve, await_status, only_job, serve
from harness.node import poll
from harness.package import SOON, code_of, raised
from harness.serving import echo
from posthouse import Ask, CallError, HandlerError, PosthouseError, Retry


@pytest.fixture
def child(skill):
    return f"{skill}-child"


@pytest.fixture
def serve_child(child, new_agent):
    return lambda handler, **options: serve(new_agent("helper"), child, handler, **options)


@pytest.mark.quick
def test_a_child_has_a_result_and_leaves_nothing_to_do(skill, child, serving, serve_child):
    async def parent(call):
        handle = await call.submit(child, [1, 2], name="submitted")
        pair = await handle.result(result_type=tuple[int, int])
        return [await call.call(child, "a", name="called"), repr(pair), handle.id == (await handle.status()).id]

    serve_child(echo)
    agent = serving(parent)
    assert agent.call(skill) == ["a", "(1, 2)", True]
    job = agent.submit(skill)
    assert job.result(SOON) == ["a", "(1, 2)", True] and job.status().last_turn == ""
    assert len(agent.jobs(child)) == 4, "each call has its own children"


def test_a_plain_handler_has_children(skill, child, serving, serve_child):
    def parent(call):
        handle = call.submit_blocking(child, "b", name="submitted")
        return [call.call_blocking(child, "a", name="called"), handle.result_blocking(SOON)]

    serve_child(echo)
    assert serving(parent).call(skill) == ["a", "b"]


def test_an_async_handler_must_not_block(skill, child, serving):
    async def parent(call):
        return call.call_blocking(child, name="a")

    error = raised(serving(parent).call, skill)
    assert error.type == "RuntimeError" and "await" in str(error)


def test_a_later_attempt_finds_a_running_child_and_a_finished_one(skill, child, serving, serve_child, gate):
    async def parent(call):
        if call.attempt == 3:
            return await call.call(child, "ignored", name="work")
        handle = await call.submit(child, call.attempt, name="work")
        if call.attempt == 1:
            raise Retry(0.01)
        gate.open()
        assert await handle.result() == 1
        raise Retry(0.01)

    serve_child(gate.handle)
    assert serving(parent).call(skill) == 1 and gate.inputs == [1]


def test_an_attempt_uses_a_name_once(skill, child, serving, serve_child):
    def parent(call):
        return [call.call_blocking(child, 1, name="work"), code_of(call.call_blocking, child, 2, name="work")]

    serve_child(echo)
    assert serving(parent).call(skill) == [1, "bad_request"]


@pytest.mark.parametrize("code", ["call_failed", "dead_letter", "timeout"])
def test_a_child_that_has_failed_does_not_start_again(skill, child, serving, serve_child, code):
    runs = []
    codes = []

    async def fail(call):
        runs.append(call.id)
        if code == "timeout":
            await asyncio.Future()
        raise Retry() if code == "dead_letter" else HandlerError("no stock")

    async def parent(call):
        try:
            await call.call(child, name="work", timeout=2 if code == "timeout" else None)
        except PosthouseError as error:
            codes.append(error.code)
        if call.answer is None:
            raise Ask("Again?")

    serve_child(fail, attempts=1)
    serving(parent).call(skill, on_question=lambda _: True)
    assert codes == [code, code] and len(runs) == 1


@pytest.mark.parametrize(
    ("ending", "code"),
    [
        ("cancel", "cancelled"),
        ("timeout", "timeout"),
        ("error", "call_failed"),
        ("dead", "dead_letter"),
        ("return", ""),
    ],
)
def test_a_child_ends_with_its_parent(skill, child, serving, serve_child, gate, ending, code):
    async def parent(call):
        await call.submit(child, name="work")
        await asyncio.to_thread(gate.wait_for)
        if ending in ("cancel", "timeout"):
            await asyncio.Future()
        if ending != "return":
            raise Retry() if ending == "dead" else ValueError()

    serve_child(gate.handle)
    agent = serving(parent, attempts=1)
    job = agent.submit(skill, timeout=3 if ending == "timeout" else 60)
    running = gate.wait_for()
    if ending == "cancel":
        job.cancel()
    assert code_of(job.result, SOON) == code
    await_status(job, last_turn="done")
    assert poll(SOON, lambda: running.is_cancelled)
    # The child's own deadline may come first.
    assert only_job(agent, child).status().state in ("cancelled", "failed")[: 1 + (ending == "timeout")]


def test_a_caller_without_a_key_stops_the_children_by_leaving(skill, child, serving, serve_child, new_agent, gate):
    async def parent(call):
        await call.submit(child, name="work")
        yield "begun"
        await asyncio.Future()

    serve_child(gate.handle)
    serving(parent)
    parts = new_agent("caller").stream(skill)
    assert next(parts) == "begun"
    running = gate.wait_for()
    parts.close()
    assert poll(SOON, lambda: running.is_cancelled)


@pytest.mark.quick
def test_a_child_ends_as_soon_as_a_worker_of_its_parent_is_up(skill, child, serving, serve_child, new_agent):
    runs = []

    async def parent(call):
        runs.append(call.id)
        return await call.call(child, "Pay?", name="pay")

    serve_child(approve)
    first = serving(parent)
    job = new_agent("caller").submit(skill)
    job.question(SOON)
    first.close()
    job.cancel()
    payment = only_job(new_agent("worker"), child)
    assert (job.status().state, job.status().last_turn, payment.status().state) == ("cancelled", "pending", "asking")
    serving(parent)
    await_status(job, last_turn="done")
    assert payment.status().state == "cancelled" and len(runs) == 1


def test_a_child_outlasts_the_worker_of_its_parent(skill, child, serving, serve_child, new_agent, gate):
    async def parent(call):
        return await call.call(child, "a", name="work")

    serve_child(gate.handle)
    first = serving(parent)
    job = new_agent("caller").submit(skill)
    running = gate.wait_for()
    first.close(0)
    serving(parent)
    gate.open()
    assert job.result(SOON) == "a" and len(gate.calls) == 1 and not running.is_cancelled


def test_a_job_that_the_agent_submits_stays_independent(skill, child, serving, serve_child, gate):
    def parent(call):
        agent.submit(child, "independent", key="own")
        call.submit_blocking(child, "child", name="work")

    serve_child(gate.handle)
    agent = serving(parent)
    job = agent.submit(skill)
    await_status(job, state="succeeded", last_turn="done")
    gate.open()
    assert agent.handle(child, "own").result(SOON) == "independent"


async def gathered(calls):
    return await asyncio.gather(*calls)


async def grouped(calls):
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(one) for one in calls]
    return [task.result() for task in tasks]


@pytest.mark.parametrize("join", [gathered, grouped])
def test_children_run_side_by_side_and_ask_in_turn(skill, child, serving, serve_child, join):
    runs = []

    def counted(call):
        runs.append(call.input)
        return approve(call)

    async def parent(call):
        return await join([call.call(child, name, name=name) for name in "abc"])

    serve_child(counted)
    asked = []
    result = serving(parent).call(skill, on_question=lambda one: asked.append(one.value) or one.value.upper())
    assert result == [["a", "A"], ["b", "B"], ["c", "C"]]
    assert sorted(asked) == list("abc") and sorted(runs) == list("aabbcc")


@pytest.mark.parametrize("join", [gathered, grouped])
def test_the_failure_of_one_child_stops_the_others(skill, child, serving, serve_child, gate, join):
    async def work(call):
        if call.input == "slow":
            return await gate.handle(call)
        await asyncio.to_thread(gate.wait_for)
        raise HandlerError("no stock")

    async def parent(call):
        return await join([call.call(child, name, name=name) for name in ("slow", "failing")])

    serve_child(work)
    error = raised(serving(parent).call, skill)
    assert isinstance(error, CallError) and "no stock" in str(error)
    assert poll(SOON, lambda: gate.calls[0].is_cancelled)


def test_a_child_neither_settles_parts_nor_changes_the_state(skill, child, serving, serve_child):
    states = []

    async def parent(call):
        if call.state is None:
            yield "settled"
            await call.save({"step": 1})
        yield f"attempt {call.attempt}"
        await call.call(child, name="work")
        states.append(call.state)
        if call.attempt == 1:
            raise Retry(0.01)
        yield "end"

    serve_child(echo)
    assert serving(parent).call(skill) == ["settled", "attempt 2", "end"] and states == [{"step": 1}] * 2


def test_a_handler_with_children_and_no_save_has_no_state(skill, child, serving, serve_child):
    async def parent(call):
        yield call.state
        await call.call(child, name="work")
        if call.attempt == 1:
            raise Retry(0.01)
        yield call.state

    serve_child(echo)
    assert serving(parent).call(skill) == [None, None]


def test_parts_before_a_childs_question_are_not_doubled(skill, child, serving, serve_child):
    async def parent(call):
        yield "checking"
        yield await call.call(child, "Pay?", name="pay")

    serve_child(approve)
    agent = serving(parent)
    wanted = ["checking", ["Pay?", True]]
    assert agent.call(skill, on_question=lambda _: True) == wanted
    assert list(agent.stream(skill, on_question=lambda _: True)) == wanted


def test_a_childs_deadline_is_no_later_than_its_parents(skill, child, serving, serve_child):
    async def parent(call):
        return [await call.call(child, name=str(timeout), timeout=timeout) for timeout in (None, 3_600, 30)]

    serve_child(lambda call: call.deadline - time.monotonic())
    default, longer, shorter = serving(parent).submit(skill, timeout=600).result(SOON)
    assert 500 < default <= 601 and 500 < longer <= 601 and 0 < shorter <= 30


def test_a_call_has_at_most_a_thousand_open_children(skill, child, serving, serve_child, cli):
    async def parent(call):
        handles = await asyncio.gather(*(call.submit(child, name=str(number)) for number in range(1_000)))
        with pytest.raises(PosthouseError, match="at most 1000 open children") as refusal:
            await call.submit(child, name="more")
        await handles[0].cancel()
        with pytest.raises(PosthouseError, match="cancelled"):
            await handles[0].result()
        await call.submit(child, name="more")
        return refusal.value.code

    serve_child(echo).close()
    job = serving(parent).submit(skill)
    assert job.result(3 * SOON) == "too_large" and job.status().attempt == 1
    assert poll(3 * SOON, lambda: job.status().last_turn == "done"), job.status()
    assert cli("queue", "show", f"acme/{child}")["waiting"] == 0


def test_a_bad_argument_starts_no_child(skill, child, serving, serve_child):
    def parent(call):
        changes = [{"name": ""}, {"name": None}, {"name": 7}, {"name": "a\0"}, {"user": "a\n"}, {"user": 7}]
        errors = [raised(call.submit_blocking, child, **{"name": "a"} | change) for change in changes]
        return [str(error) for error in [*errors, raised(call.call_blocking, "a/b/c", name="a")]]

    serve_child(echo)
    agent = serving(parent)
    job = agent.submit(skill)
    for message, word in zip(job.result(SOON), ["name", "name", "name", "NUL", "user", "user", "a/b/c"], strict=True):
        assert word in message
    assert agent.jobs(child) == [] and job.status().last_turn == ""


def test_a_call_that_has_ended_starts_no_child(skill, child, serving, serve_child):
    calls = []
    serve_child(echo)
    agent = serving(calls.append)
    agent.call(skill)
    assert isinstance(raised(calls[0].submit_blocking, child, name="late"), PosthouseError)
    assert agent.jobs(child) == []
