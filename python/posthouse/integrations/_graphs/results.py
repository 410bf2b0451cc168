"""Runs a graph or a chain of LangChain, and finds its answer or the reason why it has none."""

from __future__ import annotations

import dataclasses
import re
from typing import Any

from langchain_core.messages import AIMessage, BaseMessage, HumanMessage, SystemMessage, ToolMessage
from langchain_core.outputs import LLMResult
from langchain_core.runnables import Runnable, RunnableBinding, RunnableConfig
from langchain_core.runnables.config import merge_configs

from ..._calls.payload import Value
from .._toolkit.agent_skill import RunIncomplete, RunInterrupted, check_finish_reason, check_not_blank
from .contents import MEDIA, part_of

try:
    from langgraph.callbacks import GraphCallbackHandler as CallbackHandler
except ImportError:
    from langchain_core.callbacks import BaseCallbackHandler as CallbackHandler

_INTERRUPT = "__interrupt__"
_STRUCTURED = "structured_response"
# LangChain passes on each provider's own name for the reason why a model has stopped.
_FINISH_FIELDS = ("finish_reason", "stop_reason", "stopReason", "done_reason", "status")
# At a limit or a failure, `create_react_agent` and LangChain's middleware write a message in the model's place.
# Only its text marks such a message.
_FAILURE_TEXT = re.compile(
    r"Sorry, need more steps to process this request\.|Model call limits exceeded: "
    r"|Model call failed after \d+ attempts? with |(Tool|'.+' tool) call limit reached: "
)
_NO_ANSWER = (
    "the graph has added no answer to its messages. "
    "If the answer is in another field, give the graph an output_schema without messages"
)


def unbound(served: Runnable[Any, Any]) -> Runnable[Any, Any]:
    """The runnable under ``bind``, ``with_config`` and the like."""
    return unbound(served.bound) if isinstance(served, RunnableBinding) else served


def is_graph(served: Runnable[Any, Any]) -> bool:
    # LangGraph need not be installed, and a wrapper's instance has the attributes of what it wraps.
    return hasattr(type(unbound(served)), "stream_channels_asis")


@dataclasses.dataclass
class GraphPass:
    """One invocation, until the end or a pause."""

    output: Value = None
    # A graph's output fields before its first node. On a stored thread they hold the answers of earlier runs.
    before: dict[str, Value] = dataclasses.field(default_factory=dict)
    # The output fields that this run has written.
    written: set[str] = dataclasses.field(default_factory=set)
    is_paused: bool = False
    # By id. A pause at a breakpoint has none.
    interrupts: dict[str, Value] = dataclasses.field(default_factory=dict)

    def include_writes_since(self, start: Value) -> None:
        """Accounts for the run's earlier passes. ``start`` is the thread's state before the first."""
        if isinstance(self.output, dict) and isinstance(start, dict):
            changed = {one for one in self.output if one != _STRUCTURED or self.output[one] != start.get(one)}
            self.written |= changed
            if _STRUCTURED in changed:
                self.before = {name: value for name, value in self.before.items() if name != _STRUCTURED}


def result_of(run: GraphPass, prompt: HumanMessage | None) -> Value:
    """Raises ``RunInterrupted`` and ``RunIncomplete``."""
    if run.is_paused:
        raise RunInterrupted
    answer = _chat_answer(run, prompt) if prompt and isinstance(run.output, dict) else run.output
    return _content(answer) if isinstance(answer, BaseMessage) else answer


async def run_graph(
    graph: Runnable[Any, Any], request: Value, config: RunnableConfig, arguments: dict[str, Any]
) -> GraphPass:
    # Only the updates show a pause by `interrupt_before` or `interrupt_after`. These arguments change their format.
    arguments = {name: one for name, one in arguments.items() if name not in ("version", "subgraphs")}
    chunks = await graph.ainvoke(request, config, stream_mode=["updates", "values"], **arguments)
    run = GraphPass()
    for index, (mode, chunk) in enumerate(chunks):
        if mode == "values":
            run.output = chunk
            if index == 0 and isinstance(chunk, dict):
                run.before = chunk
        elif _INTERRUPT in chunk:
            run.is_paused = True
            run.interrupts |= {one.id: one for one in chunk[_INTERRUPT]}
        else:
            for update in chunk.values():
                writes = update if isinstance(update, list) else [update]
                run.written.update(field for one in writes if isinstance(one, dict) for field in one)
    if run.output is None and not run.is_paused and hasattr(graph, "builder"):
        raise RunIncomplete("the graph has written none of its output fields")
    return run


class _ChainObserver(CallbackHandler):  # type: ignore[misc]
    """Sees what a chain's later steps hide: that a graph has paused, and how the last model has ended."""

    run_inline = True

    def __init__(self) -> None:
        self.is_paused = False
        self.last_reply: BaseMessage | None = None

    def on_interrupt(self, _: object) -> None:
        self.is_paused = True

    def on_resume(self, _: object) -> None:
        self.is_paused = False

    def on_llm_end(self, response: LLMResult, **_: object) -> None:
        first = next((one for choices in response.generations for one in choices), None)
        self.last_reply = getattr(first, "message", None)


async def run_chain(
    chain: Runnable[Any, Any], request: Value, config: RunnableConfig, arguments: dict[str, Any]
) -> GraphPass:
    observer = _ChainObserver()
    output = await chain.ainvoke(request, merge_configs(config, {"callbacks": [observer]}), **arguments)
    fields = output if isinstance(output, dict) else {}
    if observer.is_paused or fields.get(_INTERRUPT):
        raise RunInterrupted
    if reply := observer.last_reply:
        _check_finished(reply)
        if isinstance(output, str) and output == reply.text:
            output = reply
    return GraphPass(output, written=set(fields))


def _chat_answer(run: GraphPass, prompt: HumanMessage) -> Value:
    if not run.written:
        raise RunIncomplete(_NO_ANSWER)
    structured = run.output.get(_STRUCTURED) if _STRUCTURED in run.written else None
    # A subgraph writes back the fields that it has not changed, too.
    if structured is not None and structured is not run.before.get(_STRUCTURED):
        return structured
    if "messages" not in run.output:
        return run.output
    if not run.output["messages"]:
        raise RunIncomplete(_NO_ANSWER)
    last = run.output["messages"][-1]
    # A node may have appended its answer to the list of `before`, in place.
    history = list(run.before.get("messages", ()))
    is_stale = prompt in history and any(last is one for one in history[: history.index(prompt)])
    is_echo = isinstance(last, HumanMessage) and (last.id == prompt.id or last.content == prompt.content)
    if is_stale or is_echo or isinstance(last, SystemMessage):
        raise RunIncomplete(_NO_ANSWER)
    return last


def _check_finished(message: BaseMessage) -> None:
    for field in _FINISH_FIELDS:
        check_finish_reason(message.response_metadata.get(field))


def _content(message: BaseMessage) -> Value:
    text = str(message.text)
    _check_finished(message)
    if isinstance(message, ToolMessage) and message.status == "error":
        raise RunIncomplete("its last tool has failed")
    if isinstance(message, AIMessage):
        if message.tool_calls or message.invalid_tool_calls:
            raise RunIncomplete("the model has asked for a tool that has not run")
        if not message.response_metadata and _FAILURE_TEXT.match(text):
            raise RunIncomplete(text)
    blocks = [one for one in message.content_blocks if one["type"] == "text" or one["type"] in MEDIA]
    if any(one["type"] in MEDIA for one in blocks):
        return {"content": [part_of(one) for one in blocks]}
    if not isinstance(message, ToolMessage):
        check_not_blank(text)
    return text
