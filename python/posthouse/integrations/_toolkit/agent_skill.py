"""Serves the runs of a framework's agent as a skill."""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import AsyncIterator, Callable, Coroutine, Mapping
from typing import Any

from ..._calls.listing import schema_text
from ..._calls.payload import Value
from ..._typing.json_values import UNICODE, to_json
from ...agent_base import AgentBase
from ...call import Call
from .skill_tools import RESULT, TEXT_STREAM_TAG
from .tool_schemas import Schema, text_stream

logger = logging.getLogger("posthouse")

# Gets a fragment of the model's text. Any thread may call it.
Emit = Callable[[str], None]
# Runs the agent once, and returns its result. Without an `Emit`, the model does not stream.
Run = Callable[[Call[Any], Emit | None], Coroutine[Any, Any, Value]]
# Makes further keyword arguments of one run.
RunOptions = Callable[[Call[Any]], Mapping[str, Any]]

PROMPT_SCHEMA = {"type": "string", "description": "What the agent is asked, in plain words."}
# The providers' words for a response that has stopped before its end.
_UNFINISHED = frozenset(
    "length max_tokens max_output_tokens model_length model_context_window_exceeded "
    "content_filter content_filtered guardrail_intervened refusal safety recitation blocklist prohibited_content spii "
    "error failed cancelled malformed_function_call incomplete interrupted suspended pause_turn".split()
)


class RunInterrupted(Exception):
    """A run has paused for a person. Its output so far must not pass for the result."""

    def __init__(self) -> None:
        super().__init__("the run has stopped for an approval or for more input, which a call cannot give")


class RunIncomplete(Exception):
    """A run has ended without a whole answer, and its framework has raised nothing."""

    def __init__(self, cause: str) -> None:
        super().__init__(f"the run has no complete answer: {cause}")


def check_finish_reason(reason: object) -> None:
    if isinstance(reason, str) and reason.lower() in _UNFINISHED:
        raise RunIncomplete(f"the model has stopped early ({reason})")


def check_not_blank(answer: Value) -> None:
    if isinstance(answer, str) and not answer.strip():
        raise RunIncomplete("the model has written no text")


def prompt_of(call: Call[Any]) -> str:
    """The user's message. With an ``input_schema`` of the program's own, the request can be any JSON."""
    return call.input if isinstance(call.input, str) else to_json(call.input, UNICODE)


def checked(run_options: RunOptions | None) -> RunOptions:
    if run_options is not None and not callable(run_options):
        raise TypeError("run_options must be a function of the call, so that runs share no state")
    return run_options or (lambda _: {})


def derive_schema(skill: str, side: str, derive: Callable[[], Schema]) -> Schema | None:
    """A framework can run with types that have no schema, so those do not stop the skill."""
    try:
        return derive()
    except Exception as error:
        logger.warning("the %s schema of the skill %s cannot be derived: %s", side, skill, error)
        return None


def add_runs(agent: AgentBase, name: str, run: Run, stream: bool, options: dict[str, Any]) -> None:
    """Adds the skill. ``options`` are those of ``Agent.skill``, whose ``output_schema`` is that of a run's result."""
    if not isinstance(agent, AgentBase):
        raise TypeError(f"the first argument must be a posthouse.Agent or BlockingAgent, not {type(agent)}")

    async def answer(call: Call) -> Value:
        return _stream(run, call) if stream else await run(call, None)

    if stream:
        result = json.loads(schema_text(options.get("output_schema"), "output_schema") or "true")
        options = options | {
            "tags": {**(options.get("tags") or {}), **TEXT_STREAM_TAG},
            "output_schema": text_stream(result if isinstance(result, dict) else {}, RESULT),
        }
    agent.skill(name, **options)(answer)


async def _stream(run: Run, call: Call[Any]) -> AsyncIterator[Value]:
    loop = asyncio.get_running_loop()
    # The model's output bounds this queue. None follows the last fragment.
    fragments: asyncio.Queue[str | None] = asyncio.Queue()

    def emit(text: str) -> None:
        if text:
            loop.call_soon_threadsafe(fragments.put_nowait, str(text))

    running = asyncio.create_task(run(call, emit))
    running.add_done_callback(lambda _: fragments.put_nowait(None))
    has_text = False
    try:
        while (fragment := await fragments.get()) is not None:
            has_text = True
            yield fragment
        result = running.result()
        # A caller that shows only the fragments also gets an answer that could not be streamed.
        if isinstance(result, str) and result and not has_text:
            yield result
        yield {RESULT: result}
    finally:
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
