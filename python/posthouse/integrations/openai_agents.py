"""The OpenAI Agents SDK: ``add_skill`` serves an agent as a skill, and ``tools`` gives skills to an agent."""

from __future__ import annotations

import functools
from collections.abc import Callable, Mapping
from typing import Any, Unpack, overload

import agents
from pydantic import TypeAdapter

from .._calls.payload import Value
from ..agent import Agent
from ..agent_base import AgentBase
from ..blocking import BlockingAgent
from ._openai.contents import SessionHistory, as_item, pictures_of, with_files
from ._openai.gates import SkillInvoker
from ._openai.runs import Result, SdkRun
from ._toolkit.agent_skill import (
    Emit,
    RunIncomplete,
    RunInterrupted,
    RunOptions,
    add_runs,
    check_finish_reason,
    check_not_blank,
    checked,
    derive_schema,
)
from ._toolkit.chat import CHAT_SCHEMA, messages_of
from ._toolkit.saved_context import SavedContext
from ._toolkit.tool_calls import PendingTools, ToolCaller, ToolOptions, make_tools
from ._toolkit.tool_jobs import ToolJobs
from ._toolkit.tool_schemas import Schema


def add_skill(
    agent: AgentBase,
    name: str,
    served: agents.Agent[Any],
    *,
    stream: bool = False,
    inner_text: bool = False,
    run_options: RunOptions | None = None,
    history: Callable[[str], agents.Session] | None = None,
    resumable: bool = True,
    **options: Any,  # noqa: ANN401 - those of Agent.skill
) -> None:
    """Serves an agent as a skill, whose request is a prompt or a list of messages.

    The result is the run's final output. Approvals of tools become questions for the caller.

    The SDK discards the finish reason of the Chat Completions API. So set ``max_tokens`` in the model's settings: an
    answer whose usage equals that limit fails with ``RunIncomplete``. A picture from ``ImageGenerationTool`` gives
    the result ``{"content": [...]}``, and a ``ToolOutputImage`` or ``ToolOutputFileContent`` with its data becomes a
    ``File``.

    A stream has the text of the agent and of those that it hands off to, but not of agents that are tools. It has no
    text under an output guardrail or a parallel input guardrail.

    The adapter runs shallow copies of the agents, which pause before each function tool so that the run can be
    saved. If the caller answers questions, a response's skills start after its other tools have finished. MCP tools,
    hosted tools, and all tools of an agent with a computer or a sandbox are saved only at the next pause. The skills
    of such an agent cannot ask its caller.

    Args:
        agent: The Posthouse agent that serves the skill.
        name: The skill's name.
        served: The SDK's agent. Its ``handoff_description`` is the default description.
        stream: Whether the skill yields the answer's text as it comes, and then ``{"result": ...}``.
        inner_text: Whether the stream also has text that a guardrail has yet to check.
        run_options: A function of the ``Call`` that returns further arguments of the run, such as ``context``.
        history: A function that returns the ``Session`` with an id. Each caller and ``group`` then has one.
        resumable: Whether the run is saved, so that it can ask and another attempt repeats no finished tool.
        **options: The arguments of ``Agent.skill``, such as ``description``.

    Raises:
        TypeError: An argument has the wrong type.
        ValueError: The name is blank.
    """
    if not isinstance(served, agents.Agent):
        raise TypeError(f"the third argument must be an agents.Agent, not {type(served)}")
    options_for = checked(run_options)
    if history is not None and not callable(history):
        raise TypeError("history must be a function that returns a session, such as lambda id: SQLiteSession(id, path)")

    async def run(jobs: ToolJobs, emit: Emit | None) -> Value:
        context = SavedContext(jobs.run, options_for, _context_of)
        settings = _settings(context.arguments)
        session = history(jobs.run.conversation) if history and jobs.run.conversation else None
        messages = messages_of(jobs.run, session is not None)
        items = [as_item(one) for one in messages]

        async def finish(request: Value) -> Result:
            # A pause would close the run's sandbox.
            is_gated = jobs.run.can_save and not settings.get("sandbox")
            advance = functools.partial(_advance, emit, inner_text)
            return await SdkRun(jobs, served, context, is_gated).finish(request, advance)

        if session is None:
            is_prompt = len(messages) == 1 and not messages[0].has_files
            return _output(await finish(messages[0].text if is_prompt else items), settings)

        # The SDK itself would store the prompt at the start of every attempt.
        async def turn() -> tuple[Value, Value]:
            result = await finish([*await session.get_items(), *items])
            added = [one.to_input_item() for one in result.new_items if one.type != "tool_approval_item"]
            return _output(result, settings), items + added

        return await jobs.run.take_turn(SessionHistory(session), turn)

    derived = {
        "description": served.handoff_description,
        "input_schema": CHAT_SCHEMA,
        "output_schema": _output_schema(name, served),
    }
    add_runs(agent, name, run, derived | options, framework="openai_agents", stream=stream, resumable=resumable)


def _context_of(arguments: Mapping[str, Any]) -> Value:
    context = arguments.get("context")
    return context.context if isinstance(context, agents.RunContextWrapper) else context


def _settings(arguments: dict[str, Any]) -> dict[str, Any]:
    config = arguments.get("run_config") or {}
    return config if isinstance(config, dict) else dict(vars(config))


async def _advance(
    emit: Emit | None, inner_text: bool, first: agents.Agent[Any], request: Value, arguments: dict[str, Any]
) -> Result:
    if emit is None:
        return await agents.Runner.run(first, request, **arguments)
    settings = _settings(arguments)
    result = agents.Runner.run_streamed(first, request, **arguments)
    # The result's `current_agent` runs ahead of the events.
    speaker = result.current_agent
    async for event in result.stream_events():
        if event.type == "agent_updated_stream_event":
            speaker = event.new_agent
        is_text = event.type == "raw_response_event" and event.data.type == "response.output_text.delta"
        if is_text and (inner_text or not _is_guarded(first, speaker, settings)):
            emit(event.data.delta)
    return result


def _is_guarded(first: agents.Agent[Any], speaker: agents.Agent[Any], settings: dict[str, Any]) -> bool:
    """Whether a guardrail can reject text after the SDK has streamed it. ``settings`` are the ``RunConfig``."""
    of_input = [*first.input_guardrails, *(settings.get("input_guardrails") or ())]
    of_output = speaker.output_guardrails or settings.get("output_guardrails")
    return bool(of_output) or any(one.run_in_parallel for one in of_input)


def _output(result: Result, settings: dict[str, Any]) -> Value:
    if result.checkpoint_reason:
        raise RunInterrupted
    response = result.raw_responses[-1] if result.raw_responses else None
    # After a tool's call, the output is that of the tool or of an error handler.
    if response and not any(item.type == "function_call" for item in response.output):
        for item in response.output:
            if item.type == "message":
                check_finish_reason(item.status)
        # The SDK discards the finish reason of a chat completion.
        limit = result.last_agent.model_settings.resolve(settings.get("model_settings")).max_tokens
        if response.usage.output_tokens == limit:
            raise RunIncomplete(f"the model has used all of its {limit} tokens")
        if isinstance(result.final_output, str) and (pictures := pictures_of(response)):
            return {"content": [result.final_output, *pictures]}
        check_not_blank(result.final_output)
    return with_files(result.final_output)


def _output_schema(name: str, served: agents.Agent[Any]) -> Schema | None:
    # After a handoff the output is another agent's, and a tool that ends the run returns what it likes.
    if served.handoffs or served.tool_use_behavior != "run_llm_again":
        return None
    kind = served.output_type or str
    if kind is str and any(isinstance(one, agents.ImageGenerationTool) for one in served.tools):
        return None
    if isinstance(kind, agents.AgentOutputSchema):
        kind = kind.output_type
    return derive_schema(name, "output", lambda: TypeAdapter(kind).json_schema(mode="serialization"))


@overload
def tools(agent: Agent, *patterns: str, **options: Unpack[ToolOptions]) -> PendingTools[agents.FunctionTool]: ...
@overload
def tools(agent: BlockingAgent, *patterns: str, **options: Unpack[ToolOptions]) -> list[agents.FunctionTool]: ...
def tools(
    agent: AgentBase, *patterns: str, **options: Unpack[ToolOptions]
) -> list[agents.FunctionTool] | PendingTools[agents.FunctionTool]:
    """Makes a tool of each selected skill: ``await tools(agent, "acme/*")``.

    Args:
        agent: The open agent that makes the calls.
        *patterns: Names of skills, in which ``*`` is any text. Without any, all names match.
        **options: ``search`` (words), ``tags``, ``tenant``, ``limit``, ``allows_unverified``, the ``timeout`` of
            each call in seconds, ``on_question`` and ``attaches_files``.

    Returns:
        The tools. With an ``Agent`` they are awaited.

    Raises:
        ValueError: Without ``search``, more than ``limit`` skills match.
        PosthouseError: The catalogue cannot be read.
    """
    return make_tools(agent, patterns, options, _as_tool)


def _as_tool(caller: ToolCaller) -> agents.FunctionTool:
    tool = caller.tool
    # Strict mode would make optional fields required, and refuses open objects.
    return agents.FunctionTool(
        tool.name, tool.description, tool.parameters, SkillInvoker(caller), strict_json_schema=False
    )
