"""Crews of CrewAI as skills, and skills as their tools."""

from __future__ import annotations

import asyncio
import concurrent.futures
import copy
import json
import re
from collections.abc import Callable, Coroutine
from typing import Any

import crewai
import pydantic
from crewai.tools import BaseTool

from ..._calls.payload import Value
from ..._calls.request_check import InvalidRequest
from ..._calls.threads import in_thread
from ...agent_base import AgentBase
from .._toolkit.agent_skill import Emit, add_runs, derive_schema
from .._toolkit.chat import CHAT_SCHEMA, Message, messages_of
from .._toolkit.skill_tools import hashed_name
from .._toolkit.tool_calls import ToolCaller
from .._toolkit.tool_jobs import ToolCallError, ToolJobs
from .._toolkit.tool_schemas import Schema
from .._toolkit.versions import require_for_skills
from .runs import CrewRun


def check_version() -> None:
    require_for_skills("crewai", crewai.__version__, "1.15.44")


def add_skill(
    agent: AgentBase,
    name: str,
    served: crewai.Crew | crewai.Agent,
    *,
    stream: bool = False,
    inner_text: bool = False,
    **options: Any,  # noqa: ANN401 - those of Agent.skill
) -> None:
    """Serves a crew or an agent as a skill. Each call runs a copy of it.

    A crew's request is an object with a text for each ``{placeholder}``, and an agent's is a prompt or a list of
    messages. The result is the last task's output, which is structured with ``output_pydantic`` or ``output_json``.

    The call fails with ``RunIncomplete`` if the last task lacks its structured output. At ``max_iter``, the model's
    best answer is the result. If the crew skips a last ``ConditionalTask``, the result is the output of the task
    before it.

    A stream has the text of the last task's agent, without coworkers, tools and the ReAct format. It has no text if
    that task has a guardrail or planning, or if the crew has an ``after_kickoff`` callback.

    Messages can have text and text files, and the earlier ones are quoted in the task. ``human_input`` does not
    reach the caller. CrewAI trusts its inputs: with its extra ``spreadsheets``, it downloads URLs that a caller has
    put into the request.

    CrewAI waits in threads, so a cancelled crew stops only after its current step.

    Args:
        agent: The Posthouse agent that serves the skill.
        name: The skill's name.
        served: The crew or the agent.
        stream: Whether the skill yields the answer's text as it comes, and then ``{"result": ...}``.
        inner_text: Whether the stream also has the text of earlier tasks, coworkers, thoughts and drafts.
        **options: The arguments of ``Agent.skill``, such as ``description``.

    Raises:
        ImportError: ``crewai`` is older than 1.15.44.
        TypeError: An argument has the wrong type.
        ValueError: The name is blank.
    """
    check_version()
    is_crew = isinstance(served, crewai.Crew)
    if not is_crew and not isinstance(served, crewai.Agent):
        raise TypeError(f"the third argument must be a crewai.Crew or a crewai.Agent, not {type(served)}")
    # A run replaces the placeholders, so the program's own runs must not reach this template.
    template = (served if is_crew else _crew_of(served)).copy()

    async def run(jobs: ToolJobs, emit: Emit | None) -> Value:
        inputs = jobs.run.call.input if is_crew else {"prompt": _prompt(messages_of(jobs.run))}
        return await _in_own_loop(lambda: CrewRun(template.copy(), emit, inner_text).result(inputs))

    model = template.tasks[-1].output_pydantic or template.tasks[-1].output_json or str
    derived = {
        "input_schema": _input_schema(template) if is_crew else CHAT_SCHEMA,
        "output_schema": derive_schema(name, "output", pydantic.TypeAdapter(model).json_schema),
    }
    add_runs(agent, name, run, derived | options, framework="crewai", stream=stream, resumable=False)


def _prompt(messages: list[Message]) -> str:
    """A task has one text, so the earlier messages are quoted in it."""
    if any(one.has_files for one in messages):
        raise InvalidRequest("this agent reads only text and text files")
    *earlier, last = messages
    if not earlier:
        return last.text
    quoted = [{"role": "user" if one.is_user else "assistant", "content": one.text} for one in earlier]
    return f"The conversation so far: {json.dumps(quoted, ensure_ascii=False)}\n\nThe user's new message: {last.text}"


def _crew_of(member: crewai.Agent) -> crewai.Crew:
    task = crewai.Task(description="{prompt}", expected_output="The answer.", agent=member)
    return crewai.Crew(agents=[member], tasks=[task])


def _input_schema(crew: crewai.Crew) -> Schema:
    # `fetch_inputs` returns whatever stands in braces, such as an example of JSON with a placeholder inside.
    candidates = {one.rpartition("{")[2] for one in crew.fetch_inputs()}
    names = sorted(one for one in candidates if re.fullmatch(r"[A-Za-z_][\w-]*", one, re.ASCII))
    properties = {one: {"type": "string"} for one in names}
    return {"type": "object", "properties": properties, "required": names, "additionalProperties": False}


async def _in_own_loop(work: Callable[[], Coroutine[Any, Any, Value]]) -> Value:
    """A crew blocks its event loop at times, and waits for models and tools in that loop's small pool of threads."""
    stop: concurrent.futures.Future[None] = concurrent.futures.Future()

    async def until_stopped() -> Value:
        running = asyncio.create_task(work())
        asyncio.wrap_future(stop).add_done_callback(lambda _: running.cancel())
        return await running

    outcome = in_thread(lambda: asyncio.run(until_stopped()))
    try:
        return await asyncio.shield(outcome)
    except asyncio.CancelledError:
        stop.set_result(None)
        # The call holds its slot until the crew's current step has ended.
        await asyncio.gather(outcome, return_exceptions=True)
        raise


def never_cache(_arguments: object = None, _result: object = None) -> bool:
    """From its cache a crew would read old answers again, and skip a second action with the same arguments."""
    return False


def as_tool(caller: ToolCaller) -> BaseTool:
    tool = caller.tool

    # CrewAI requires a model. This one shows the skill's schema, and leaves the check to the worker.
    class Arguments(pydantic.BaseModel):
        model_config = pydantic.ConfigDict(extra="allow")

        @classmethod
        def model_json_schema(cls, *_: object, **__: object) -> Schema:
            return copy.deepcopy(tool.parameters)

    # CrewAI would repeat a call that raises, so a failure is returned.
    class Skill(BaseTool):  # type: ignore[misc]
        def _run(self, /, **arguments: object) -> object:
            try:
                return caller.call_blocking(arguments).text
            except ToolCallError as error:
                return crewai.tools.ToolFailure(message=str(error))

        async def _arun(self, /, **arguments: object) -> object:
            try:
                return (await caller.call(arguments)).text
            except ToolCallError as error:
                return crewai.tools.ToolFailure(message=str(error))

    # CrewAI reduces names to lower case and single underscores, which would give `a-b/c` and `a/b-c` one name.
    skill = tool.skill.name
    is_plain = re.fullmatch("[a-z][a-z0-9]*/[a-z0-9]+", skill)
    name = tool.name.replace("__", "_") if is_plain else hashed_name(skill)
    return Skill(name=name, description=tool.description, args_schema=Arguments, cache_function=never_cache)
