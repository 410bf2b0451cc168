"""Runs one call of a tool up to its result or its next question, and goes on with it after the answer.

A parked call's state has the worker, the session and the attempt that have asked. It also has the token of the ``run``
that this worker holds, or else the server's ``inputRequests`` and ``requestState``, and the ``replies`` so far."""

from __future__ import annotations

import asyncio
import contextlib
import json
import random

from ..._calls.payload import Value
from ..._calls.request_check import RequestCheck
from ...call import Call, HandlerError, Retry
from ...question import Ask
from .._commands import REFUSALS
from .process import Json
from .runs import Run, is_form
from .session import Session

# The queue gives an answered call to its workers in turn. The others return it, for about 15 s in all.
MOST_RETURNS = 100
RETURN_SECONDS = 0.3
# The pause before a request that the server has asked to have repeated.
REPEAT_SECONDS = 0.25
ASKER_GONE = (
    "the MCP server that asked the question is gone or no longer waits, so the call's state is lost. "
    "The tool was not run again, and may have done a part of its work"
)


class ToolError(HandlerError):
    """The tool has failed, or the server has refused the call."""


class StateLost(HandlerError):
    """The process that has asked the call's question, or that has the state of the call's user, is gone."""

    def __init__(self, message: str = ASKER_GONE) -> None:
        super().__init__(message)


def check_worker(call: Call[Value], is_stateless: bool) -> None:
    """Raises unless this worker can go on with the call."""
    state = call.state
    if not state or state["worker"] == call.worker or (is_stateless and "run" not in state):
        return
    if call.attempt - state["attempt"] >= MOST_RETURNS:
        raise StateLost
    # With equal pauses, two calls could each get the other's worker every time.
    raise Retry(random.uniform(0.001, RETURN_SECONDS), counts=False)


def check_session(call: Call[Value], session: Session, is_stateless: bool) -> None:
    """Raises if the user's server was replaced since the question. A state of 0.4.0 names no session."""
    if call.state and not is_stateless and call.state.get("session", session.id) != session.id:
        raise StateLost


async def run_tool(session: Session, call: Call[Value], tool: str, timeout: float) -> Json:
    """Returns the tool's result, or raises ``Ask``."""
    params = {"name": tool, "arguments": call.input}
    state = call.state or {}
    async with session.runs.turn(tool), session.busy(timeout):
        if "run" in state:
            if not (run := session.runs.take(state["run"])):
                raise StateLost
            session.runs.reply(run.asked, {"result": _reply(call.answer)})
        elif state:
            replies = state["replies"] | {state["asked"]: _reply(call.answer)}
            run = session.start_tool(params | _round(session, call, state, replies), call.can_ask)
        else:
            run = session.start_tool(params, call.can_ask)
        while (result := await _result(session, run, call)).get("resultType") == "input_required":
            repetition = _round(session, call, result, {})
            await asyncio.sleep(REPEAT_SECONDS)
            run = session.start_tool(params | repetition, call.can_ask)
        return result


async def _result(session: Session, run: Run, call: Call[Value]) -> Json:
    def report(progress: Json) -> None:
        with contextlib.suppress(ValueError, TypeError):
            call.report_progress(progress)

    run.on_progress = report
    try:
        if (result := await session.runs.wait(run)) is not None:
            return result
    except asyncio.CancelledError:
        run.request.cancel()
        raise
    assert run.asked
    raise _ask(session, call, run.asked.params, {"run": session.runs.hold(run, call.deadline)})


def _round(session: Session, call: Call[Value], result: Json, replies: Json) -> Json:
    """The parameters with which the request is repeated. Raises ``Ask`` for an input request without a reply."""
    requests = result.get("inputRequests") or {}
    if not isinstance(requests, dict) or not all(call.can_ask and _is_elicitation(one) for one in requests.values()):
        raise ToolError("the tool asks for input that this caller cannot give")
    own = {} if result.get("requestState") is None else {"requestState": result["requestState"]}
    for key, request in requests.items():
        if key not in replies:
            state = {"inputRequests": requests, "replies": replies, "asked": key, **own}
            raise _ask(session, call, request["params"], state)
    return own | ({"inputResponses": replies} if replies else {})


def _is_elicitation(request: object) -> bool:
    return (
        isinstance(request, dict) and request.get("method") == "elicitation/create" and is_form(request.get("params"))
    )


def _ask(session: Session, call: Call[Value], form: Json, state: Json) -> Ask:
    requested = {name: one for name, one in form["requestedSchema"].items() if name != "$schema"} | {"type": "object"}
    definitions = {name: requested.pop(name) for name in ("$defs", "definitions") if name in requested}
    schema = {"anyOf": [requested, REFUSALS], **definitions}
    try:
        RequestCheck(json.dumps(schema), None)
    except ValueError:
        # The server checks the answer itself.
        schema = {"anyOf": [{"type": "object", "description": json.dumps(requested)}, REFUSALS]}
    return Ask(
        form["message"], schema, state=state | {"worker": call.worker, "session": session.id, "attempt": call.attempt}
    )


def _reply(answer: Value) -> Json:
    return {"action": answer} if isinstance(answer, str) else {"action": "accept", "content": answer}
