"""LangGraph's interrupts and breakpoints as questions, and the answers as the values that resume them."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any

from langgraph.pregel import Pregel
from langgraph.types import Interrupt, StateSnapshot

from ..._calls.payload import Value
from .._toolkit.served_run import YES_OR_NO, OpenQuestion, approval

_DECISIONS = ("approve", "reject")


def read_interrupt(interrupt: Interrupt) -> tuple[str, list[OpenQuestion]]:
    """The form of the value that resumes it, and its questions. ``HumanInTheLoopMiddleware`` has two forms."""
    value = interrupt.value
    schema = getattr(interrupt, "response_schema", None)
    fields = value if isinstance(value, dict) else {}
    if fields.get("type") == "tool_approval" and all(f'"{one}"' in json.dumps(schema) for one in _DECISIONS):
        return "decision", [_approval(interrupt.id, fields)]
    if fields.keys() == {"action_requests", "review_configs"} and all(
        set(_DECISIONS) <= set(one["allowed_decisions"]) for one in fields["review_configs"]
    ):
        return "decisions", [_approval(f"{interrupt.id}/{n}", one) for n, one in enumerate(fields["action_requests"])]
    shown = "The agent needs more input." if value is None else value
    return "value", [OpenQuestion(id=interrupt.id, value=shown, schema=schema)]


def _approval(name: str, action: Mapping[str, Any]) -> OpenQuestion:
    return approval(name, action["name"], action["args"], action.get("description", ""))


def resume_value(form: str, answers: list[Value]) -> Value:
    if form == "value":
        return answers[0]
    decisions = [{"type": "approve" if one is True else "reject"} for one in answers]
    return decisions[0] if form == "decision" else {"decisions": decisions}


def breakpoint_question(name: str, nodes: list[str]) -> OpenQuestion:
    message = f"Continue with {', '.join(nodes)}?" if nodes else "Continue?"
    return OpenQuestion(id=name, value={"kind": "breakpoint", "message": message, "next": nodes}, schema=YES_OR_NO)


def breakpoints(graph: Pregel, state: StateSnapshot, arguments: Mapping[str, Any]) -> Iterator[OpenQuestion]:
    """The questions for the breakpoints at which the graph or a subgraph may stand.

    A checkpoint does not record a breakpoint, and any resumption passes it, also one after a crash. Nor does a
    checkpoint name the nodes before it, so with ``interrupt_after`` every step that has not begun counts.
    """
    inner = [one for one in state.tasks if isinstance(one.state, StateSnapshot) and one.state.created_at]
    for one in inner:
        yield from breakpoints(dict(graph.get_subgraphs())[one.name], one.state, {})
    if inner or not state.next or any(one.interrupts or one.error or one.result for one in state.tasks):
        return
    before = arguments.get("interrupt_before") or graph.interrupt_before_nodes
    after = arguments.get("interrupt_after") or graph.interrupt_after_nodes
    if not (before == "*" or set(before) & set(state.next) or after):
        return
    name = state.config["configurable"]["checkpoint_id"]
    messages = state.values.get("messages") if isinstance(state.values, dict) else None
    if isinstance(messages, list) and messages and (calls := getattr(messages[-1], "tool_calls", None)):
        yield from (_approval(f"{name}/{index}", one) for index, one in enumerate(calls))
    else:
        yield breakpoint_question(name, list(state.next))
