"""A handler asks, saves its state, and resumes on any worker."""

import asyncio
import dataclasses
import math
from unittest import mock

import pytest
from harness.node import poll
from harness.package import SOON, code_of, raised
from harness.serving import echo
from posthouse import Agent, Ask, File, Retry, RetryPolicy, current_call


@dataclasses.dataclass
class Seat:
    row: int
    is_window: bool = False


def approval():
    if (call := current_call()).answer is None:
        raise Ask("May I?", bool, state={"file": File(b"kept")})
    return [call.answer, call.state["file"].data.decode(), call.attempt]


def plain(call):
    return approval()


def generator(call):
    yield from approval()


async def async_generator(call):
    for part in approval():
        yield part


async def grouped(call):
    try:
        return await asyncio.to_thread(approval)
    except Ask as ask:
        raise ExceptionGroup("", [Retry(), ExceptionGroup("", [ask, Ask("second")])]) from None


@pytest.mark.parametrize("handler", [plain, generator, async_generator, grouped])
def test_a_question_is_neither_an_attempt_nor_a_failure(skill, serving, log, handler):
    agent = serving(handler, attempts=1, retry=RetryPolicy(on=Exception))
    assert agent.call(skill, on_question=lambda question: question.text != "May I?") == [False, "kept", 1]
    assert not [one for one in log.records if "a call of" in one.getMessage()]
    assert current_call() is None


def test_a_caller_that_cannot_answer_fails_at_once(skill, serving):
    agent = serving(plain)
    for error in (raised(agent.call, skill), raised(agent.submit(skill, questions=False).result, SOON)):
        assert (error.type, error.data) == ("Unanswerable", {"question": "May I?", "schema": {"type": "boolean"}})


def test_another_process_answers_and_another_worker_resumes(skill, serving, new_agent):
    def book(call):
        if (seat := call.answer_as(Seat)) is None:
            call.state = Seat(1)
            raise Ask({"message": "Which seat?"}, Seat)
        return [call.state_as(Seat).row, seat.row]

    first = serving(book)
    job = new_agent("caller").submit(skill)
    question = job.question(SOON)
    first.close()
    again = new_agent("caller").handle(skill, job.key)
    status = again.status()
    assert (status.state, status.question, question.text) == ("asking", question, "Which seat?")
    assert job.id == again.id == status.id == question.call_id
    assert raised(again.answer, question.id, {"row": "x"}).data == {"path": "row"}
    assert code_of(again.answer, question, None) == "invalid_request"
    assert code_of(again.result, 0.2) == "timeout", "a reader without a function keeps waiting"
    again.answer(question.id, Seat(7))
    assert [code_of(job.answer, one, Seat(8)) for one in (question, question.id)] == ["question_closed"] * 2
    assert code_of(job.question, 0.2) == "timeout"
    serving(book)
    assert job.question(SOON) is None and job.result() == [1, 7]
    assert code_of(new_agent("caller").handle(skill, "mistyped").question) == "not_found"


def test_parts_precede_their_question_and_stay(skill, serving):
    async def count(call):
        yield call.answer or 0
        if call.answer != 2:
            raise Ask(call.answer or 0)

    seen = []
    for part in serving(count).stream(skill, on_question=lambda question: seen.append("?") or question.value + 1):
        seen.append(part)
    assert seen == [0, "?", 1, "?", 2]


def test_the_worker_checks_the_answer_too(skill, serving):
    job = serving(plain).submit(skill)
    job.answer(dataclasses.replace(job.question(SOON), schema=None), "no")
    assert job.question(SOON) is None
    error = raised(job.result, SOON)
    assert error.code == "invalid_request" and "the answer does not fit" in str(error)


@pytest.mark.parametrize(
    ("make", "words"),
    [
        (lambda: Ask("x" * (1 << 20)), "at most 1048576 bytes"),
        (lambda: Ask("?", state=bytes(17 << 20)), "a state has at most"),
        (lambda: Ask("?", state=object()), "not JSON serializable"),
        (lambda: Ask("?", {"type": "bool"}), "schema cannot be used"),
        (lambda: ExceptionGroup("", [Ask("?"), KeyError("bug")]), "KeyError"),
    ],
)
def test_a_faulty_question_fails_its_call_with_the_cause(skill, serving, make, words):
    def handler(call):
        raise make()

    assert words in str(raised(serving(handler).submit(skill).result, SOON))


async def test_the_callback_ends_when_the_call_moves_on(skill, serving, settings):
    serving(plain)
    cancelled = asyncio.Event()

    async def hesitate(question):
        try:
            await job.answer(question, True)
            await asyncio.Future()
        finally:
            cancelled.set()

    async with Agent(**settings("caller")) as agent:
        job = await agent.submit(skill)
        with pytest.raises(ZeroDivisionError):
            await job.result(SOON, on_question=lambda question: 1 / 0)
        assert await job.result(SOON, on_question=hesitate) == [True, "kept", 1]
        await asyncio.wait_for(cancelled.wait(), SOON)


@pytest.mark.parametrize("size", [1, 16 << 20])
def test_a_saved_state_reaches_the_next_attempt(skill, serving, size):
    calls = []

    def handler(call):
        calls.append(call)
        if call.state is None:
            yield "settled"
            asyncio.run(call.save("replaced"))
            call.save_blocking(bytes(size))
            yield "dropped"
            raise Retry()
        yield len(call.state)

    assert serving(handler).call(skill) == ["settled", size]
    assert code_of(calls[0].save_blocking, "late") == "lease_lost"


def test_only_a_timeout_beyond_the_maximum_is_warned_of(skill, serving, new_agent, log):
    serving(echo)
    for number, timeout in enumerate((None, math.inf, 7 * 86_400, 1e12)):
        new_agent(f"caller{number}").call(skill, timeout=timeout)
    assert poll(SOON, lambda: log.has("7 days"))
    assert sum("7 days" in one.getMessage() for one in log.records) == 1


def test_spans_have_the_baggage_and_the_id_and_no_question(skill, serving):
    from opentelemetry import baggage, context, trace

    spans = []

    def start_span(*_):
        spans.append(mock.Mock(trace.Span, get_span_context=lambda: trace.SpanContext(1, 1, False)))
        return spans[-1]

    agent = serving(lambda call: approval() and [call.id, baggage.get_baggage("user")])
    token = context.attach(baggage.set_baggage("user", "é,=1"))
    try:
        with mock.patch.object(trace, "get_tracer", lambda _: mock.Mock(start_span=start_span)):
            call_id, user = agent.call(skill, on_question=lambda question: True)
    finally:
        context.detach(token)
    assert user == "é,=1" and len(spans) == 3
    for span in spans:
        span.set_attribute.assert_called_once_with("posthouse.call_id", call_id)
        assert not span.record_exception.called and not span.set_status.called
