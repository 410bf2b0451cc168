"""Graphs and chains of LangChain as skills, and skills as their tools."""

from __future__ import annotations

from typing import Any

import langchain_core
from langchain_core.runnables import Runnable, RunnableConfig, RunnableLambda
from pydantic import PydanticUserError

from ..._calls.handler_errors import _is_retried
from ..._calls.payload import Value
from ..._typing.scopes import Scopes
from ..._typing.shape_builder import ShapeBuilder
from ...agent_base import AgentBase
from .._toolkit.agent_skill import Emit, RunIncomplete, RunOptions, add_runs, checked, derive_schema
from .._toolkit.chat import CHAT_SCHEMA, messages_of
from .._toolkit.saved_context import SavedContext
from .._toolkit.tool_jobs import ToolJobs
from .._toolkit.tool_schemas import Schema
from .._toolkit.versions import require_for_skills
from .contents import as_message
from .results import is_graph, result_of, run_chain, run_graph, unbound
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
    history: bool = False,
    resumable: bool = True,
    **options: Any,  # noqa: ANN401 - those of Agent.skill
) -> None:
    """Serves an agent, a compiled graph or a chain as a skill.

    If its input has ``messages``, the request is a prompt or a list of messages, and the result is the
    ``structured_response`` or else the last message that the run has added. Otherwise the request is its input, and the
    result is its output. A graph's interrupts become questions for the caller.

    A last message with pictures, sounds or files becomes ``{"content": [...]}``. If a graph with ``messages`` writes
    its answer to another field, name that field in the graph's own output schema and leave ``messages`` out. The
    result is then an object with the fields of that schema.

    The call fails with ``RunIncomplete`` if the graph has written no answer, ends with a tool that has failed or has
    not run, or ends with LangChain's standard message about a limit or a failed model. A node that copies a model's
    text into another field must check the finish reason itself. If the skill's ``retry`` policy covers
    ``RunIncomplete``, the graph starts again, with all its tools and approvals.

    A stream has the text of the models in a node that can end the graph. In a chain, it has that of a model which is
    the last step, or is followed only by ``StrOutputParser``. The adapter cannot tell apart two models that one node
    calls, which includes one in your own ``wrap_model_call`` middleware. Hide such a model with
    ``model.with_config(tags=["nostream"])``, and do not stream if that middleware must check the answer first.

    These pauses become questions:

    - ``HumanInTheLoopMiddleware`` asks for an approval of each tool call. If a tool does not allow both ``approve``
      and ``reject``, the question and the answer are the middleware's own.
    - ``interrupt(value, response_schema=...)`` asks with that value and schema, and returns the answer.
    - ``interrupt_before`` and ``interrupt_after`` ask for an approval of each tool call of the last message, or else
      with ``{"kind": "breakpoint", "message": ..., "next": [...]}``. ``False`` fails the call with ``RunDeclined``.
      After a crash, ``interrupt_after`` may ask once more. A crash can pass a breakpoint in a graph that a tool
      invokes, so use ``interrupt`` there.

    After an answer, LangGraph runs the asking node or task again. Each tool call has a task of its own in
    ``create_agent``, and in a ``ToolNode`` that is a node of the graph or of a subgraph added with ``add_node``. The
    question of a skill passes the ``with_fallbacks`` and ``with_retry`` of such a node. The call fails with
    ``RunLost`` if that skill shares its task with a model or another tool, or if other code catches its
    ``GraphInterrupt``. A graph inside a chain cannot ask.

    A graph's own checkpointer is written with ``durability="sync"``, and its threads are never deleted. With
    ``history``, a turn that fails keeps its finished steps, and the next turn closes its open tool calls with an
    error.

    Args:
        agent: The Posthouse agent that serves the skill.
        name: The skill's name.
        served: The graph or chain. With a checkpointer, each call has a thread, which a later attempt resumes.
        stream: Whether the skill yields the answer's text as it comes, and then ``{"result": ...}``.
        inner_text: Whether the stream also has the text of inner agents, tools, middleware and earlier steps.
        run_options: A function of the ``Call`` that returns further arguments of the run, such as ``config``.
        history: Whether all calls of one caller and ``group`` share a thread of the graph's checkpointer.
        resumable: Whether the run is saved, so that it can ask and another attempt repeats no finished tool.
        **options: The arguments of ``Agent.skill``, such as ``description``.

    Raises:
        ImportError: ``langchain-core`` is older than 1.0.
        TypeError: An argument has the wrong type.
        ValueError: The name is blank, or ``history`` has no checkpointer.
    """
    check_version()
    if not isinstance(served, Runnable):
        raise TypeError(f"the third argument must be a compiled graph or another Runnable, not {type(served)}")
    options_for = checked(run_options)
    schema = derive_schema(name, "input", lambda: _schema(served, "input"))
    is_chat = "messages" in (schema.get("properties", {}) if schema else getattr(served, "channels", {}))
    if not isinstance(history, bool):
        raise TypeError("history must be True or False: the conversations are in the graph's checkpointer")
    if history and not (resumable and is_graph(served) and unbound(served).checkpointer):
        raise ValueError("history=True requires a resumable graph that is compiled with a checkpointer")
    has_thread = resumable and is_graph(served) and unbound(served).checkpointer is not False
    if has_thread:
        # LangGraph need not be installed for a chain.
        from .threads import ThreadRun
        from .tool_tasks import with_tool_tasks

        graph = with_tool_tasks(served)

    def open_context(jobs: ToolJobs) -> SavedContext:
        context = SavedContext(jobs.run, options_for, lambda arguments: arguments.get("context"))
        jobs.run.before_saving.append(context.capture)
        return context

    async def invoke(jobs: ToolJobs, request: Value, config: RunnableConfig, context: SavedContext) -> Value:
        arguments = context.arguments
        prompt = request["messages"][-1] if is_chat else None
        if not is_graph(served) or "stream_mode" in arguments:
            return result_of(await run_chain(served, request, config, arguments), prompt)
        if not (has_thread and (jobs.run.can_save or unbound(served).checkpointer)):
            return result_of(await run_graph(served, request, config, arguments), prompt)
        thread = ThreadRun(jobs, graph, config, context)
        try:
            return result_of(await thread.finish(request, is_chat), prompt)
        except RunIncomplete as error:
            # A crash alone repeats no finished tool. Only the program's retry policy asks for that.
            if not (thread.was_finished and _is_retried(error, options.get("retry"))):
                raise
        await thread.discard()
        context = open_context(jobs)
        context.arguments.pop("config", None)
        return result_of(await ThreadRun(jobs, graph, config, context).finish(request, is_chat), prompt)

    async def run(jobs: ToolJobs, emit: Emit | None) -> Value:
        run_id = jobs.run.record.id
        conversation = jobs.run.conversation if history else None
        given = messages_of(jobs.run, bool(conversation)) if is_chat else []
        messages = [as_message(one, f"{run_id}-{index}") for index, one in enumerate(given)]
        request = {"messages": list(messages)} if is_chat else jobs.run.call.input
        context = open_context(jobs)
        config = dict(context.arguments.pop("config", None) or {})
        config["configurable"] = {"thread_id": conversation or run_id, **config.get("configurable", {})}
        result = None

        # A graph's own stream of events ends with another value than `ainvoke` returns, and hides interrupts.
        async def skill(given: Value, config: RunnableConfig) -> None:
            nonlocal result
            result = await invoke(jobs, given, config, context)

        if emit is None:
            await skill(request, config)
        else:
            texts = TextFilter(served, inner_text)
            async for event in RunnableLambda(skill).astream_events(request, config, version="v2"):
                emit(texts.text_of(event))
        return result

    derived = {"input_schema": CHAT_SCHEMA if is_chat else schema}
    # Only a graph declares its output. That of a chain is often a message, which becomes text.
    if not is_chat and (builder := getattr(served, "builder", None)):
        derived["output_schema"] = _all_optional(derive_schema(name, "output", lambda: _schema(served, "output")))
        if builder.input_schema is builder.state_schema:
            derived["input_schema"] = _all_optional(schema)
    add_runs(agent, name, run, derived | options, framework="langgraph", stream=stream, resumable=has_thread)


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
