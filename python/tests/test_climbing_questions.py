"""A child's question climbs to the caller of its parent, and an accepted answer has its effect or an error."""

import pytest
from family import approve, await_status, only_job, serve
from harness.package import SOON, code_of, raised
from posthouse import Ask, CallError, PosthouseError


@pytest.fixture
def child(skill, new_agent):
    """The name of a served skill that asks its request."""
    serve(new_agent("helper"), f"{skill}-child", approve)
    return f"{skill}-child"


@pytest.fixture
def reporting_parent(child):
    """A handler that returns its child's result or error code. Its request is the child's timeout."""

    async def parent(call):
        try:
            return await call.call(child, "Pay?", name="pay", timeout=call.input)
        except PosthouseError as error:
            return error.code

    return parent


@pytest.mark.quick
def test_a_question_climbs_two_levels_with_its_schema(skill, serving, new_agent):
    def bottom(call):
        if call.answer is None:
            raise Ask({"message": "Pay?"}, bool)
        return [call.answer, call.answered_by]

    def middle(call):
        return call.submit_blocking(f"{skill}-bottom", name="pay").result_blocking()

    async def top(call):
        return [await call.call(f"{skill}-middle", name="refund"), call.answer, call.attempt]

    serve(new_agent("bottom"), f"{skill}-bottom", bottom, attempts=1)
    serve(new_agent("middle"), f"{skill}-middle", middle, attempts=1)
    first = serving(top, attempts=1)
    job = new_agent("caller").submit(skill, user="bob")
    question = job.question(SOON)
    assert (question.text, question.schema, question.call_id) == ("Pay?", {"type": "boolean"}, job.id)
    first.close()
    assert code_of(job.answer, question, "yes") == "invalid_request"
    job.answer(question, False, user="ann")
    serving(top, attempts=1)
    assert job.result(SOON) == [[False, "ann"], None, 1]


def test_a_handler_keeps_its_own_answer_and_state(skill, child, serving):
    async def parent(call):
        if call.answer is None:
            raise Ask("Which order?", state="asked")
        return [await call.call(child, "Pay?", name="pay"), call.answer, call.answered_by, call.state]

    job = serving(parent).submit(skill)
    job.answer(job.question(SOON), 7, user="ann")
    question = job.question(SOON)
    assert question.value == "Pay?"
    job.answer(question, True, user="bob")
    assert job.result(SOON) == [["Pay?", True], 7, "ann", "asked"]


def test_a_child_without_the_user_does_not_learn_who_has_answered(skill, serving, new_agent):
    serve(new_agent("helper"), f"{skill}-child", lambda call: approve(call) and call.answered_by)
    agent = serving(lambda call: call.call_blocking(f"{skill}-child", "Pay?", name="pay", user=call.input))
    assert [agent.call(skill, user, user="ann", on_question=lambda _: True) for user in (None, "")] == ["ann", None]


def test_a_child_asks_several_times(skill, serving, new_agent):
    def count(call):
        if call.answer != 3:
            raise Ask(call.answer or 0)
        return call.answer

    async def parent(call):
        return await call.call(f"{skill}-count", name="count")

    serve(new_agent("helper"), f"{skill}-count", count)
    asked = []
    assert serving(parent).call(skill, on_question=lambda one: asked.append(one.value) or one.value + 1) == 3
    assert asked == [0, 1, 2]


def test_a_handler_can_answer_its_child_itself(skill, child, serving):
    async def parent(call):
        handle = await call.submit(child, "b", name="submitted")
        called = await call.call(child, "a", name="called", on_question=lambda _: 1)
        return [called, await handle.result(on_question=lambda _: 2)]

    assert serving(parent).submit(skill).result(SOON) == [["a", 1], ["b", 2]]


def test_a_question_closes_at_the_deadline_of_the_child(skill, serving, reporting_parent):
    job = serving(reporting_parent).submit(skill, 2)
    question = job.question(SOON)
    assert question.value == "Pay?" and job.result(SOON) == "timeout"
    assert code_of(job.answer, question, True) == "question_closed"


def test_a_question_closes_also_while_no_worker_is_up(skill, serving, new_agent, reporting_parent):
    worker = serving(reporting_parent)
    job = new_agent("caller").submit(skill, 2)
    question = job.question(SOON)
    worker.close()
    await_status(job, state="waiting")
    assert code_of(job.answer, question, True) == "question_closed"


@pytest.mark.parametrize(("ending", "code"), [("cancel", "cancelled"), ("erase", "not_found")])
def test_an_answer_for_a_child_that_has_ended_gives_its_error(skill, child, serving, reporting_parent, ending, code):
    agent = serving(reporting_parent)
    job = agent.submit(skill)
    question = job.question(SOON)
    assert getattr(only_job(agent, child), ending)()
    job.answer(question, True)
    assert job.result(SOON) == code


def test_a_child_of_a_caller_that_does_not_answer_fails_at_its_question(skill, child, serving):
    async def parent(call):
        handle = await call.submit(child, "Pay?", name="submitted")
        with pytest.raises(CallError) as failure:
            await handle.result()
        assert failure.value.type == "Unanswerable"
        await call.call(child, "Pay?", name="called")

    agent = serving(parent)
    for error in (raised(agent.call, skill), raised(agent.submit(skill, questions=False).result, SOON)):
        assert error.code == "call_failed" and "does not answer" in str(error)
    assert [job.status.state for job in agent.jobs(child)] == ["failed"] * 4
