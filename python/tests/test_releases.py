"""A parked call meets another release of its skill."""

import dataclasses

import pytest
from family import approve
from harness.node import poll
from harness.package import SOON, code_of
from posthouse import Ask, Call


@dataclasses.dataclass
class Stricter:
    reason: str


def stricter(call: Call[Stricter]) -> str:
    return call.input.reason


def test_a_state_names_the_version_that_has_written_it(skill, serving, new_agent):
    def ask_version(call):
        raise Ask([call.state_version], state=call.answer or "reserved")

    aborted = []
    worker = serving(ask_version, version="1", on_abort=aborted.append)
    job = new_agent("caller").submit(skill)
    seen = [job.question(SOON)]
    # Version 2 stores the state as it has found it.
    for version, state in (("2", "reserved"), ("3", "paid"), ("4", "shipped")):
        worker.close()
        worker = serving(ask_version, version=version, on_abort=aborted.append)
        job.answer(seen[-1], state)
        seen.append(job.question(SOON))
    assert [question.value for question in seen] == [[""], ["1"], ["1"], ["3"]]
    job.cancel()
    assert poll(SOON, lambda: aborted) and aborted[0].state_version == "4"


def test_a_child_does_not_change_the_version_of_the_state(skill, serving, new_agent):
    def handler(call):
        if call.input:
            return approve(call)
        if call.state is None:
            raise Ask("Go on?", state="reserved")
        call.call_blocking(skill, "Pay?", name="pay")
        return call.state_version

    first = serving(handler, version="1")
    job = new_agent("caller").submit(skill)
    job.question(SOON)
    first.close()
    serving(handler, version="2")
    assert job.result(SOON, on_question=lambda _: True) == "1"


@pytest.mark.quick
def test_a_call_that_has_begun_waits_for_a_release_that_accepts_it(skill, serving, new_agent, show_queue):
    first = serving(approve, version="1", attempts=1)
    caller = new_agent("caller")
    job = caller.submit(skill, "Pay?")
    question = job.question(SOON)
    first.close()
    serving(stricter, version="2", attempts=1)
    job.answer(question, True)
    assert code_of(caller.call, skill, "Pay?") == "invalid_request", "a call that has not begun is refused"
    assert poll(SOON, lambda: [one["kind"] for one in show_queue()["obstacles"]] == ["refused"]), show_queue()
    assert job.status().state == "waiting"
    serving(approve, version="3", attempts=1)
    assert job.result(SOON) == ["Pay?", True]
