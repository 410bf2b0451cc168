"""An approval that is too long for its form, and a turn whose end cannot be saved."""

import asyncio
import contextlib
import json
from types import SimpleNamespace

import pytest
from posthouse import Question
from posthouse.integrations._assistant.forms import Form
from posthouse.integrations._toolkit.served_run import RunLost, ServedRun, approval

YES = {"action": "accept", "content": {"answer": True}}


def form_for(body, message=""):
    question = approval("1", "mail", {"body": body, "to": "ada"}, message)
    return Form(Question("1", question["value"], question["schema"], ""), "2025-11-25")


@pytest.mark.parametrize(("body", "message"), [(70_000, 0), (1, 70_000)])
def test_long_text_hides_no_argument(body, message):
    form = form_for("x" * body, "x" * message)
    assert '"to": "ada"' in form.request("a/b", "")["message"]
    assert form.answer(YES) is True


def test_hidden_arguments_cannot_be_approved():
    form = form_for([0] * 30_000)
    with pytest.raises(ValueError, match="only be declined"):
        form.answer(YES)
    assert form.answer({"action": "decline"}) is False


@pytest.mark.parametrize(("size", "is_cancelled"), [(2000, False), (1, True)])
def test_unsaved_turn_is_stored_once(size, is_cancelled):
    turns = []

    async def save(state):
        if len(json.dumps(state)) > 1000:
            raise ValueError("too large")
        call.state = state

    async def revision():
        return str(len(turns))

    async def store(turn):
        turns.append(turn)

    async def work():
        return "Done", "x" * size

    async def attempt():
        with contextlib.suppress(RunLost):
            run = ServedRun(call, "test", is_resumable=True, accepts_messages=True)
            return await run.take_turn(SimpleNamespace(revision=revision, store=store), work)

    call = SimpleNamespace(id="1", skill="a/b", state=None, can_save=True, can_ask=True, save=save)
    call.is_cancelled = is_cancelled
    first = asyncio.run(attempt())
    call.is_cancelled = False
    assert {first, asyncio.run(attempt())} == {"Done", None}
    assert len(turns) == 1
