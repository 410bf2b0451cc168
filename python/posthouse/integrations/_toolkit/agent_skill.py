"""Serves the runs of a framework's agent as a skill.

With ``stream=True``, only the last part, ``{"result": ...}``, is the result. A model can write text before it calls
a tool, and a run can fail after its first words. If nothing was streamed and the result is text, that text is one
part before the last. Reasoning that a provider returns apart from the text is never streamed. Text that was streamed
after the last save is replaced by the next attempt's. A run that starts again usually gives ``stream_diverged`` to a
caller that has read a part of it."""

from __future__ import annotations

import asyncio
import functools
import json
import logging
from collections.abc import AsyncIterator, Callable, Coroutine, Mapping
from typing import Any

from ..._calls.handler_errors import is_question, will_retry
from ..._calls.listing import schema_text
from ..._calls.payload import Value
from ...agent_base import AgentBase
from ...call import Call, RetryPolicy
from .chat import CHAT_SCHEMA
from .served_run import RunInterrupted as RunInterrupted
from .served_run import RunPaused, ServedRun
from .skill_tools import RESULT, TEXT_STREAM_TAG
from .tool_jobs import ToolJobs, current_jobs
from .tool_schemas import Schema, text_stream

logger = logging.getLogger("posthouse")

# Gets a fragment of the model's text. Any thread may call it.
Emit = Callable[[str], None]
# Runs the agent once, and returns its result. Without an `Emit`, the model does not stream.
Run = Callable[[ToolJobs, Emit | None], Coroutine[Any, Any, Value]]
# Makes further keyword arguments of one run.
RunOptions = Callable[[Call[Any]], Mapping[str, Any]]

# The library ends a lease with the code `cancelled` and this reason too, although the call goes on.
_WORKER_STOPS = "the worker is stopping"
# The providers' words for a response that has stopped before its end.
_UNFINISHED = frozenset(
    "length max_tokens max_output_tokens model_length model_context_window_exceeded "
    "content_filter content_filtered guardrail_intervened refusal safety recitation blocklist prohibited_content spii "
    "error failed cancelled malformed_function_call incomplete interrupted suspended pause_turn".split()
)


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


def add_runs(
    agent: AgentBase, name: str, run: Run, options: dict[str, Any], *, framework: str, stream: bool, resumable: bool
) -> None:
    """Adds the skill. ``options`` are those of ``Agent.skill``, whose ``output_schema`` is that of a run's result."""
    if not isinstance(agent, AgentBase):
        raise TypeError(f"the first argument must be a posthouse.Agent or BlockingAgent, not {type(agent)}")

    async def answer(call: Call) -> Value:
        served = ServedRun(call, framework, resumable, accepts_messages=options.get("input_schema") is CHAT_SCHEMA)
        attempt = functools.partial(_attempt, run, ToolJobs(served, agent._calls), options.get("retry"))
        return _stream(attempt, served) if stream else await attempt(None)

    if stream:
        result = json.loads(schema_text(options.get("output_schema"), "output_schema") or "true")
        options = options | {
            "tags": {**(options.get("tags") or {}), **TEXT_STREAM_TAG},
            "output_schema": text_stream(result if isinstance(result, dict) else {}, RESULT),
        }
    agent.skill(name, **options)(answer)


async def _attempt(run: Run, jobs: ToolJobs, policy: RetryPolicy | None, emit: Emit | None) -> Value:
    """The jobs of another agent's tools are no children, so they are cancelled here if the call ends."""
    call = jobs.run.call
    is_final = True
    token = current_jobs.set(jobs)
    try:
        return await _result_or_question(run, jobs, emit)
    except BaseException as error:
        if is_question(error):
            jobs.run.leave_answer_to_tool()
        if lost := call._reader.exchange.error:
            is_final = lost.code == "cancelled" and _WORKER_STOPS not in str(lost)
        else:
            is_final = not (jobs.is_leaving or is_question(error) or will_retry(call, error, policy))
        raise
    finally:
        current_jobs.reset(token)
        if is_final:
            await jobs.cancel_foreign()


async def _result_or_question(run: Run, jobs: ToolJobs, emit: Emit | None) -> Value:
    await jobs.adopt_asking_jobs()
    try:
        jobs.run.check_no_questions()
        result = await run(jobs, emit)
        jobs.run.check_no_questions()
    except Exception as error:
        if not _is_pause(error):
            raise
        jobs.run.park()
    return result


def _is_pause(error: BaseException) -> bool:
    """A framework may wrap a tool's exception in its own, or in a group."""
    if isinstance(error, BaseExceptionGroup):
        return all(map(_is_pause, error.exceptions))
    return isinstance(error, RunPaused) or isinstance(error.__cause__, RunPaused)


async def _stream(attempt: Callable[[Emit], Coroutine[Any, Any, Value]], run: ServedRun) -> AsyncIterator[Value]:
    loop = asyncio.get_running_loop()
    # The model's output bounds this queue. None follows the last fragment.
    fragments: asyncio.Queue[str | None] = asyncio.Queue()
    progress = asyncio.Event()
    is_closed = False

    def emit(text: str) -> None:
        if text:
            run.record.has_text = True
            loop.call_soon_threadsafe(fragments.put_nowait, str(text))

    async def flush() -> None:
        # A fragment reaches the queue in the loop's next turn.
        await asyncio.sleep(0)
        while not (fragments.empty() or is_closed):
            progress.clear()
            await progress.wait()

    run.flush = flush
    running = asyncio.create_task(attempt(emit))
    running.add_done_callback(lambda _: fragments.put_nowait(None))
    try:
        while (fragment := await fragments.get()) is not None:
            yield fragment
            progress.set()
        result = running.result()
        # A caller that shows only the fragments also gets an answer that could not be streamed.
        if isinstance(result, str) and result and not run.record.has_text:
            yield result
        yield {RESULT: result}
    finally:
        running.cancel()
        # A framework waits for its last saves even when it is cancelled, and those wait for the fragments.
        is_closed = True
        progress.set()
        await asyncio.gather(running, return_exceptions=True)
