"""A job's events resume from a cursor, which knows its attempt."""

import threading

from kit.package import SOON, code_of
from posthouse import Ask, Question, Restart, Retry


def test_each_cursor_resumes_after_its_part(skill, serving):
    parts = ["a", bytes(9 << 20), None, *range(40)]
    agent = serving(lambda call: iter(parts) if call.input else "whole")
    job = agent.handle(skill, agent.submit(skill, True).key)
    events = list(job.events(wait=SOON))
    assert [one.value for one in events] == parts and len(job.id) == 32
    for index, event in enumerate(events, 1):
        assert list(job.events(event.cursor, SOON)) == events[index:]
    other = agent.submit(skill, False)
    [whole] = other.events(wait=SOON)
    assert list(other.events(whole.cursor, SOON)) == []
    assert [code_of(list, job.events(one, SOON)) for one in ("mistyped", whole.cursor)] == ["bad_request"] * 2


def test_another_attempt_restarts_and_a_question_does_not(skill, serving):
    is_read = threading.Event()

    def handler(call):
        yield call.answer or f"attempt {call.attempt}"
        if call.attempt == 1:
            is_read.wait(SOON)
            raise Retry()
        if call.answer is None:
            raise Ask("More?")

    job = serving(handler).submit(skill)
    live = job.events(wait=SOON)
    outdated = next(live)
    is_read.set()
    restart, second, question = next(live), next(live), next(live)
    assert (restart, second.value, type(question)) == (Restart(), "attempt 2", Question)
    assert next(job.events(second.cursor, SOON)) == question
    job.answer(question, "answered")
    [last] = live
    assert list(job.events(second.cursor, SOON)) == [last]
    assert list(job.events(outdated.cursor, SOON)) == [Restart(), second, last]
