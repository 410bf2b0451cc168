"""Pydantic AI: ``add_skill`` serves an agent as a skill, and ``tools`` gives skills to an agent."""

from __future__ import annotations

from types import UnionType
from typing import Any, Union, Unpack, get_args, get_origin, overload

from pydantic_ai import DeferredToolRequests, Tool, ToolFailed, messages
from pydantic_ai.agent import AbstractAgent, WrapperAgent

from .._calls.payload import Value
from ..agent import Agent
from ..agent_base import AgentBase
from ..blocking import BlockingAgent
from ..call import Call
from ._toolkit.agent_skill import (
    PROMPT_SCHEMA,
    Emit,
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


def add_skill(
    agent: AgentBase,
    name: str,
    served: AbstractAgent[Any, Any],
    *,
    stream: bool = False,
    inner_text: bool = False,
    run_options: RunOptions | None = None,
    **options: Any,  # noqa: ANN401 - those of Agent.skill
) -> None:
    """Serves an agent as a skill, whose request is a prompt and whose result is the run's output.

    Args:
        agent: The Posthouse agent that serves the skill.
        name: The skill's name.
        served: Pydantic AI's agent. Its ``description`` is the default description.
        stream: Whether the skill yields the answer's text as it comes, and then ``{"result": ...}``.
        inner_text: Whether the stream also has text that is not the output, or is yet to be validated.
        run_options: A function of the ``Call`` that returns further arguments of the run, such as ``deps``.
        **options: The arguments of ``Agent.skill``, such as ``description``.

    Raises:
        TypeError: An argument has the wrong type.
        ValueError: The name is blank, or the agent has such a skill already.
    """
    if not isinstance(served, AbstractAgent):
        raise TypeError(f"the third argument must be a pydantic_ai.Agent, not {type(served)}")
    options_for = checked(run_options)

    async def run(call: Call, emit: Emit | None) -> Value:
        arguments = {"infer_name": False, **options_for(call)}
        if emit is None:
            result = await served.run(prompt_of(call), **arguments)
        else:
            shows_text = inner_text or _is_text_final(served, arguments.get("output_type") or served.output_type)
            async with served.run_stream_events(prompt_of(call), **arguments) as events:
                async for event in events:
                    if shows_text:
                        emit(_text_of(event))
            # The last event carries the result.
            result = event.result
        if isinstance(result.output, DeferredToolRequests):
            raise RunInterrupted
        check_finish_reason(result.response.finish_reason)
        check_finish_reason(result.response.state)
        if result.output == result.response.text:
            check_not_blank(result.output)
        return result.output

    derived = {
        "description": served.description,
        "input_schema": PROMPT_SCHEMA,
        "output_schema": derive_schema(name, "output", served.output_json_schema),
    }
    add_runs(agent, name, run, stream, derived | options)


def _is_text_final(served: AbstractAgent[Any, Any], output_type: object) -> bool:
    """Whether the model's text becomes the output as it is. A validator or an output function can replace it."""
    while isinstance(served, WrapperAgent):
        served = served.wrapped
    if get_origin(output_type) in (Union, UnionType):
        output_type = get_args(output_type)
    choices = output_type if isinstance(output_type, list | tuple) else [output_type]
    # Pydantic AI has no public list of an agent's validators.
    return str in choices and not getattr(served, "_output_validators", True)


def _text_of(event: object) -> str:
    if isinstance(event, messages.PartStartEvent) and isinstance(event.part, messages.TextPart):
        return str(event.part.content)
    if isinstance(event, messages.PartDeltaEvent) and isinstance(event.delta, messages.TextPartDelta):
        return str(event.delta.content_delta)
    return ""


@overload
def tools(agent: Agent, *patterns: str, **options: Unpack[ToolOptions]) -> PendingTools[Tool[Any]]: ...
@overload
def tools(agent: BlockingAgent, *patterns: str, **options: Unpack[ToolOptions]) -> list[Tool[Any]]: ...
def tools(
    agent: AgentBase, *patterns: str, **options: Unpack[ToolOptions]
) -> list[Tool[Any]] | PendingTools[Tool[Any]]:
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


def _as_tool(caller: ToolCaller) -> Tool[Any]:
    async def invoke(**arguments: object) -> str:
        try:
            return await caller.call(arguments)
        except ToolCallError as error:
            # ModelRetry would urge the model to repeat the call, and end the run at the second failure.
            raise ToolFailed(str(error)) from error

    tool = caller.tool
    return Tool.from_schema(invoke, tool.name, tool.description, tool.parameters)
