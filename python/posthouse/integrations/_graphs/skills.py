"""Graphs and chains of LangChain as skills, and skills as their tools."""

from __future__ import annotations

import uuid
from typing import Any

import langchain_core
from langchain_core.runnables import Runnable, RunnableConfig, RunnableLambda
from langchain_core.tools import BaseTool, ToolException
from pydantic import PydanticUserError

from ..._calls.payload import Value
from ..._typing.scopes import Scopes
from ..._typing.shape_builder import ShapeBuilder
from ...agent_base import AgentBase
from ...call import Call
from .._toolkit.agent_skill import PROMPT_SCHEMA, Emit, RunOptions, add_runs, checked, derive_schema, prompt_of
from .._toolkit.tool_calls import ToolCaller, ToolCallError
from .._toolkit.tool_schemas import Schema
from .._toolkit.versions import require_for_skills
from .results import result_of
from .streams import TextFilter


def check_version() -> None:
    require_for_skills("langchain-core", langchain_core.__version__, "1.0")


def add_skill(
    agent: AgentBase,
    name: str,
    served: Runnable[Any, Any],
    *,
    stream: bool = False,
    inner_text: bool = False,
    run_options: RunOptions | None = None,
    **options: Any,  # noqa: ANN401 - those of Agent.skill
) -> None:
    """Serves an agent, a compiled graph or a chain as a skill.

    If its input has ``messages``, the request is a prompt, and the result is the ``structured_response`` or else the
    text of the last message that the run has added. Otherwise the request is its input, and the result is its output.

    Args:
        agent: The Posthouse agent that serves the skill.
        name: The skill's name.
        served: The graph or chain. With a checkpointer, each run has a new thread.
        stream: Whether the skill yields the answer's text as it comes, and then ``{"result": ...}``.
        inner_text: Whether the stream also has the text of inner agents, tools, middleware and earlier steps.
        run_options: A function of the ``Call`` that returns further arguments of the run, such as ``config``.
        **options: The arguments of ``Agent.skill``, such as ``description``.

    Raises:
        ImportError: ``langchain-core`` is older than 1.0.
        TypeError: An argument has the wrong type.
        ValueError: The name is blank, or the agent has such a skill already.
    """
    check_version()
    if not isinstance(served, Runnable):
        raise TypeError(f"the third argument must be a compiled graph or another Runnable, not {type(served)}")
    options_for = checked(run_options)
    schema = derive_schema(name, "input", lambda: _schema(served, "input"))
    is_chat = "messages" in (schema.get("properties", {}) if schema else getattr(served, "channels", {}))

    async def run(call: Call, emit: Emit | None) -> Value:
        request = prompt_of(call) if is_chat else call.input
        arguments = dict(options_for(call))
        config = dict(arguments.pop("config", None) or {})
        config["configurable"] = {"thread_id": str(uuid.uuid4()), **config.get("configurable", {})}
        result = None

        # A graph's own stream of events ends with another value than `ainvoke` returns, and hides interrupts.
        async def skill(given: Value, config: RunnableConfig) -> None:
            nonlocal result
            result = await result_of(served, given, config, arguments, is_chat=is_chat)

        if emit is None:
            await skill(request, config)
        else:
            texts = TextFilter(served, inner_text)
            async for event in RunnableLambda(skill).astream_events(request, config, version="v2"):
                emit(texts.text_of(event))
        return result

    derived = {"input_schema": PROMPT_SCHEMA if is_chat else schema}
    # Only a graph declares its output. That of a chain is often a message, which becomes text.
    if not is_chat and (builder := getattr(served, "builder", None)):
        derived["output_schema"] = _all_optional(derive_schema(name, "output", lambda: _schema(served, "output")))
        if builder.input_schema is builder.state_schema:
            derived["input_schema"] = _all_optional(schema)
    add_runs(agent, name, run, stream, derived | options)


def _schema(served: Runnable[Any, Any], side: str) -> Schema:
    try:
        return dict(served.get_input_jsonschema() if side == "input" else served.get_output_jsonschema())
    except PydanticUserError:
        # Before Python 3.12, pydantic refuses a state that is a `typing.TypedDict`.
        if not hasattr(served, "builder"):
            raise
    state = served.builder.input_schema if side == "input" else served.builder.output_schema
    return ShapeBuilder(Scopes(), is_result=side == "output").build(state).document() or {}


def _all_optional(state: Schema | None) -> Schema | None:
    """A graph's state lacks the fields that no node has written yet, whatever its type says."""
    return state and {key: value for key, value in state.items() if key != "required"}


def as_tool(caller: ToolCaller) -> BaseTool:
    # A StructuredTool would replace a skill's arguments `config` and `run_manager` with its own.
    class Skill(BaseTool):  # type: ignore[misc]
        def _run(self, /, **arguments: object) -> str:
            try:
                return caller.call_blocking(arguments)
            except ToolCallError as error:
                raise ToolException(str(error)) from error

        async def _arun(self, /, **arguments: object) -> str:
            try:
                return await caller.call(arguments)
            except ToolCallError as error:
                raise ToolException(str(error)) from error

    tool = caller.tool
    return Skill(name=tool.name, description=tool.description, args_schema=tool.parameters, handle_tool_error=True)
