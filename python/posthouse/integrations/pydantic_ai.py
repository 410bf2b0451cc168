"""Pydantic AI: ``add_skill`` serves an agent as a skill, and ``tools`` gives skills to an agent."""

from __future__ import annotations

from types import UnionType
from typing import Any, Union, Unpack, get_args, get_origin, overload

from pydantic_ai import AgentRunResult, DeferredToolRequests, RunContext, Tool, ToolFailed, UserError, messages
from pydantic_ai.agent import AbstractAgent, WrapperAgent
from pydantic_ai.capabilities import ReinjectSystemPrompt
from pydantic_ai.conversation_store import ConversationStore

from .._calls.payload import Value
from ..agent import Agent
from ..agent_base import AgentBase
from ..blocking import BlockingAgent
from ._pydantic.approved import ApprovedArguments
from ._pydantic.contents import StoredHistory, as_content, as_message, as_prompt, dump_messages, with_files
from ._pydantic.resumption import Progress, Resumption, place_of
from ._toolkit.agent_skill import (
    Emit,
    RunInterrupted,
    RunOptions,
    add_runs,
    check_finish_reason,
    check_not_blank,
    checked,
    derive_schema,
)
from ._toolkit.chat import CHAT_SCHEMA, Message, messages_of
from ._toolkit.saved_context import SavedContext
from ._toolkit.tool_calls import PendingTools, ToolCaller, ToolOptions, make_tools
from ._toolkit.tool_jobs import ToolCallError, ToolJobs
from ._toolkit.tool_schemas import Schema


def add_skill(
    agent: AgentBase,
    name: str,
    served: AbstractAgent[Any, Any],
    *,
    stream: bool = False,
    inner_text: bool = False,
    run_options: RunOptions | None = None,
    history: ConversationStore | None = None,
    resumable: bool = True,
    **options: Any,  # noqa: ANN401 - those of Agent.skill
) -> None:
    """Serves an agent as a skill, whose request is a prompt or a list of messages.

    The result is the run's output. Approvals of tools become questions for the caller. An approved tool gets the
    arguments that the caller has seen, also those from a ``default_factory``. If they cannot be restored, the tool does
    not run and the model is told.

    If the caller cannot be asked, the call fails with ``RunInterrupted``, or with Pydantic AI's ``UserError`` if the
    agent's output types lack ``DeferredToolRequests``.

    The agent's own handler of deferred calls decides first. ``CallDeferred(kind="question")`` asks the caller with
    ``{"kind": "question", "tool": ..., "arguments": ...}``, and the answer is the tool's result. An output of
    ``BinaryContent`` becomes a ``File``.

    A stream has the agent's own text, if its output can be a plain ``str`` and it has no output validator. Do not
    stream if a capability must check the answer first.

    Args:
        agent: The Posthouse agent that serves the skill.
        name: The skill's name.
        served: Pydantic AI's agent. Its ``description`` is the default description.
        stream: Whether the skill yields the answer's text as it comes, and then ``{"result": ...}``.
        inner_text: Whether the stream also has text that is not the output, or is yet to be validated.
        run_options: A function of the ``Call`` that returns further arguments of the run, such as ``deps``.
        history: The store in which each caller and ``group`` has a conversation.
        resumable: Whether the run is saved, so that it can ask and another attempt repeats no finished tool.
        **options: The arguments of ``Agent.skill``, such as ``description``.

    Raises:
        TypeError: An argument has the wrong type.
        ValueError: The name is blank.
    """
    if not isinstance(served, AbstractAgent):
        raise TypeError(f"the third argument must be a pydantic_ai.Agent, not {type(served)}")
    options_for = checked(run_options)
    if history is not None and not isinstance(history, ConversationStore):
        raise TypeError(f"history must be a ConversationStore of Pydantic AI, not {type(history)}")

    async def advance(arguments: dict[str, Any], emit: Emit | None) -> AgentRunResult[Any]:
        if emit is None:
            return await served.run(**arguments)
        shows_text = inner_text or _is_text_final(served, arguments.get("output_type") or served.output_type)
        async with served.run_stream_events(**arguments) as events:
            async for event in events:
                if shows_text:
                    emit(_text_of(event))
        # The last event carries the result.
        return event.result

    async def finish(
        jobs: ToolJobs, request: list[Message], own: dict[str, Any], emit: Emit | None
    ) -> AgentRunResult[Any]:
        """Raises ``RunPaused`` if the run has questions."""
        progress = Progress(jobs) if jobs.run.can_save else None
        try:
            result = await advance(_run_arguments(progress, request, own), emit)
        except UserError as error:
            # So ends a paused run whose output types lack `DeferredToolRequests`.
            if progress and progress.unresolved and DeferredToolRequests.__name__ in str(error):
                progress.pause(*progress.unresolved)
            raise
        if progress and isinstance(result.output, DeferredToolRequests):
            progress.pause(result.output, result.all_messages())
        return result

    async def run(jobs: ToolJobs, emit: Emit | None) -> Value:
        context = SavedContext(jobs.run, options_for, lambda arguments: arguments.get("deps"))
        jobs.run.before_saving.append(context.capture)
        own = {"infer_name": False, **context.arguments}
        if history is None or not (conversation := jobs.run.conversation):
            return _output(await finish(jobs, messages_of(jobs.run), own, emit))
        stored = StoredHistory(history, conversation, jobs.run.call.caller.id)

        async def turn() -> tuple[Value, Value]:
            earlier = {"message_history": (await stored.load()).messages, "conversation_id": conversation}
            result = await finish(jobs, messages_of(jobs.run, True), own | earlier, emit)
            return _output(result), dump_messages(result.all_messages())

        return await jobs.run.take_turn(stored, turn)

    derived = {
        "description": served.description,
        "input_schema": CHAT_SCHEMA,
        "output_schema": _output_schema(name, served),
    }
    add_runs(agent, name, run, derived | options, framework="pydantic_ai", stream=stream, resumable=resumable)


def _run_arguments(progress: Progress | None, request: list[Message], own: dict[str, Any]) -> dict[str, Any]:
    *earlier, last = request
    capabilities = list(own.get("capabilities") or ())
    arguments = {**own, "user_prompt": as_prompt(last), "capabilities": capabilities}
    if earlier:
        arguments["message_history"] = [*(own.get("message_history") or ()), *map(as_message, earlier)]
        # Pydantic AI leaves out the system prompt if there is any history, so a caller could remove it.
        capabilities.append(ReinjectSystemPrompt(id=None))
    if progress:
        capabilities += [ApprovedArguments(progress), Resumption(progress)]
        if progress.messages:
            arguments |= dict.fromkeys(("user_prompt", "conversation", "run_id"))
            arguments |= progress.resumption() | {"usage": own.get("usage") or progress.usage}
    return arguments


def _output(result: AgentRunResult[Any]) -> Value:
    if isinstance(result.output, DeferredToolRequests):
        raise RunInterrupted
    check_finish_reason(result.response.finish_reason)
    check_finish_reason(result.response.state)
    if result.output == result.response.text:
        check_not_blank(result.output)
    return with_files(result.output)


def _output_schema(name: str, served: AbstractAgent[Any, Any]) -> Schema | None:
    schema = derive_schema(name, "output", served.output_json_schema)
    # The result has a file where Pydantic AI's schema has its own form.
    return None if "BinaryImage" in str(schema) or "BinaryContent" in str(schema) else schema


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
        **options: ``search`` (words), ``tags``, ``tenant``, ``limit``, ``allows_unverified``, the ``timeout`` of
            each call in seconds, ``on_question`` and ``attaches_files``.

    Returns:
        The tools. With an ``Agent`` they are awaited.

    Raises:
        ValueError: Without ``search``, more than ``limit`` skills match.
        PosthouseError: The catalogue cannot be read.
    """
    return make_tools(agent, patterns, options, _as_tool)


def _as_tool(caller: ToolCaller) -> Tool[Any]:
    async def invoke(context: RunContext[Any], /, **arguments: object) -> Value:
        try:
            shown = await caller.call(arguments, place_of(context))
        except ToolCallError as error:
            # ModelRetry would urge the model to repeat the call, and end the run at the second failure.
            raise ToolFailed(str(error)) from error
        return [shown.text, *map(as_content, shown.files)] if shown.files else shown.text

    tool = caller.tool
    has_context = True
    return Tool.from_schema(invoke, tool.name, tool.description, tool.parameters, has_context)
