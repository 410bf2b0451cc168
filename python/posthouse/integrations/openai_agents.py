"""The OpenAI Agents SDK: ``add_skill`` serves an agent as a skill, and ``tools`` gives skills to an agent."""

from __future__ import annotations

import json
from typing import Any, Unpack, overload

import agents
from pydantic import TypeAdapter

from .._calls.payload import Value
from ..agent import Agent
from ..agent_base import AgentBase
from ..blocking import BlockingAgent
from ..call import Call
from ._toolkit.agent_skill import (
    PROMPT_SCHEMA,
    Emit,
    RunIncomplete,
    RunInterrupted,
    RunOptions,
    add_runs,
    check_finish_reason,
    check_not_blank,
    checked,
    derive_schema,
    prompt_of,
)
from ._toolkit.tool_calls import PendingTools, ToolCaller, ToolCallError, ToolOptions, make_tools
from ._toolkit.tool_schemas import Schema


def add_skill(
    agent: AgentBase,
    name: str,
    served: agents.Agent[Any],
    *,
    stream: bool = False,
    inner_text: bool = False,
    run_options: RunOptions | None = None,
    **options: Any,  # noqa: ANN401 - those of Agent.skill
) -> None:
    """Serves an agent as a skill, whose request is a prompt and whose result is the run's final output.

    Args:
        agent: The Posthouse agent that serves the skill.
        name: The skill's name.
        served: The SDK's agent. Its ``handoff_description`` is the default description.
        stream: Whether the skill yields the answer's text as it comes, and then ``{"result": ...}``.
        inner_text: Whether the stream also has text that a guardrail has yet to check.
        run_options: A function of the ``Call`` that returns further arguments of the run, such as ``context``.
        **options: The arguments of ``Agent.skill``, such as ``description``.

    Raises:
        TypeError: An argument has the wrong type.
        ValueError: The name is blank, or the agent has such a skill already.
    """
    if not isinstance(served, agents.Agent):
        raise TypeError(f"the third argument must be an agents.Agent, not {type(served)}")
    options_for = checked(run_options)

    async def run(call: Call, emit: Emit | None) -> Value:
        arguments = options_for(call)
        config = arguments.get("run_config") or {}
        settings = config if isinstance(config, dict) else dict(vars(config))
        if emit is None:
            return _output(await agents.Runner.run(served, prompt_of(call), **arguments), settings)
        result = agents.Runner.run_streamed(served, prompt_of(call), **arguments)
        # The result's `current_agent` runs ahead of the events.
        speaker = served
        async for event in result.stream_events():
            if event.type == "agent_updated_stream_event":
                speaker = event.new_agent
            is_text = event.type == "raw_response_event" and event.data.type == "response.output_text.delta"
            if is_text and (inner_text or not _is_guarded(served, speaker, settings)):
                emit(event.data.delta)
        return _output(result, settings)

    derived = {
        "description": served.handoff_description,
        "input_schema": PROMPT_SCHEMA,
        "output_schema": _output_schema(name, served),
    }
    add_runs(agent, name, run, stream, derived | options)


def _is_guarded(first: agents.Agent[Any], speaker: agents.Agent[Any], settings: dict[str, Any]) -> bool:
    """Whether a guardrail can reject text after the SDK has streamed it. ``settings`` are the ``RunConfig``."""
    of_input = [*first.input_guardrails, *(settings.get("input_guardrails") or ())]
    of_output = speaker.output_guardrails or settings.get("output_guardrails")
    return bool(of_output) or any(one.run_in_parallel for one in of_input)


def _output(result: agents.RunResult | agents.RunResultStreaming, settings: dict[str, Any]) -> Value:
    if result.interruptions or result.checkpoint_reason:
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
        check_not_blank(result.final_output)
    return result.final_output


def _output_schema(name: str, served: agents.Agent[Any]) -> Schema | None:
    # After a handoff the output is another agent's, and a tool that ends the run returns what it likes.
    if served.handoffs or served.tool_use_behavior != "run_llm_again":
        return None
    kind = served.output_type or str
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
        **options: ``search`` (words), ``tags``, ``tenant``, ``limit``, ``allows_unverified``, and the ``timeout`` of
            each call in seconds.

    Returns:
        The tools. With an ``Agent`` they are awaited.

    Raises:
        ValueError: Without ``search``, more than ``limit`` skills match.
        PosthouseError: The catalogue cannot be read.
    """
    return make_tools(agent, patterns, options, _as_tool)


def _as_tool(caller: ToolCaller) -> agents.FunctionTool:
    async def invoke(_: object, arguments: str) -> str:
        # An exception would end the run. The SDK's own tools also report errors as their output.
        try:
            return await caller.call(json.loads(arguments.strip() or "{}"))
        except json.JSONDecodeError as error:
            return f"Error: the arguments are not JSON: {error}."
        except ToolCallError as error:
            return str(error)

    tool = caller.tool
    # Strict mode would make optional fields required, and refuses open objects.
    return agents.FunctionTool(tool.name, tool.description, tool.parameters, invoke, strict_json_schema=False)
