"""A call's id names one request: the same request keeps it, and another one under the same key gets its own."""

import pytest
from family import await_status, serve
from harness.node import poll
from harness.package import SOON, code_of, raised
from posthouse import Ask, BlockingAgent


def stopped_id(agent: BlockingAgent, skill: str, request: str) -> str:
    job = agent.submit(skill, request, key="ticket")
    assert job.question(SOON).value == job.id
    job.cancel()
    return job.id


def ask_then_fail(call):
    if call.answer is None:
        raise Ask(call.id)
    raise ValueError(call.id)


@pytest.mark.quick
def test_everything_shows_the_id_of_another_request(skill, serving, new_agent, cli):
    serving(ask_then_fail)
    agent = new_agent("caller")
    first = stopped_id(agent, skill, "order 1")
    job = agent.submit(skill, "order 2", key="ticket")
    assert (len(first), len(job.id), job.id[:32]) == (32, 48, first)

    question = job.question(SOON)
    again = new_agent("caller").handle(skill, "ticket")
    assert {question.value, question.call_id, job.status().id, again.status().id, again.id} == {job.id}
    job.answer(question, True)
    follower = agent.handle(skill, "ticket")
    for error in (raised(follower.result, SOON), raised(agent.call, skill, "order 2", key="ticket")):
        assert error.call_id == job.id and job.id in str(error)
    assert follower.id == job.id
    assert poll(SOON, lambda: skill in str(cli("queue", "call", job.id)))
    cli("queue", "erase", f"acme/{skill}", job.id, "--yes")
    assert job.status().state == "unknown"


def test_each_request_keeps_its_id_whenever_it_is_repeated(skill, serving):
    agent = serving(ask_then_fail)
    ids = [stopped_id(agent, skill, request) for request in "aabbcab"]
    a, b, c = ids[0], ids[2], ids[4]
    assert ids == [a, a, b, b, c, a, b] and len({a, b, c}) == 3


def test_a_later_request_keeps_its_id_after_a_timeout_and_an_operators_retry(skill, serving, cli):
    agent = serving(ask_then_fail)
    stopped_id(agent, skill, "order 1")
    expired = agent.submit(skill, "order 2", key="ticket", timeout=0.5)
    await_status(expired, state="failed")
    job = agent.submit(skill, "order 2", key="ticket")
    assert job.id == expired.id and code_of(job.result, SOON, on_question=lambda _: True) == "call_failed"
    assert cli("queue", "retry", f"acme/{skill}", "--failed")["calls"] == 1
    assert expired.id in str(raised(job.result, SOON, on_question=lambda _: True))


def test_an_id_that_is_passed_on_as_a_key_does_not_find_the_stopped_order(skill, serving, new_agent):
    refunds = serve(new_agent("refunds"), f"{skill}-refund", lambda call: f"refunded {call.input}")

    def ticket(call):
        raise Ask(refunds.call(f"{skill}-refund", call.input, key=call.id))

    agent = serving(ticket)
    for order in ("order 1", "order 2"):
        job = agent.submit(skill, order, key="ticket")
        assert job.question(SOON).value == f"refunded {order}"
        job.cancel()
