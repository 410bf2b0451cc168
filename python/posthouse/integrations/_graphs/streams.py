"""Tells the text of an answer from the inner text of a graph or a chain."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from langchain_core.output_parsers import StrOutputParser
from langchain_core.runnables import Runnable, RunnableSequence

from .results import is_graph, unbound

# An event of `astream_events`. Its `parent_ids` begin with the skill's own run, and that of the served runnable.
Event = Mapping[str, Any]
_SERVED_DEPTH = 1
_STEP_DEPTH = 2

_END = "__end__"
_NAMESPACE = "langgraph_checkpoint_ns"
_MIDDLEWARE_NODES = (".before_agent", ".before_model", ".after_model", ".after_agent")


class TextFilter:
    """Reads the events of one run."""

    def __init__(self, served: Runnable[Any, Any], inner_text: bool) -> None:
        self._served = unbound(served)
        self._is_graph = is_graph(served)
        self._inner_text = inner_text
        # Those of the graph's own nodes that can end the run. An inner graph's nodes have other namespaces.
        self._final_namespaces: set[str] = set()
        self._tool_runs: set[str] = set()

    def text_of(self, event: Event) -> str:
        """What the caller may read of the event."""
        kind = event["event"]
        if kind in ("on_tool_start", "on_retriever_start"):
            self._tool_runs.add(event["run_id"])
        elif kind == "on_chain_start" and self._is_graph and len(event["parent_ids"]) == _STEP_DEPTH:
            if _can_end(self._served, event["name"]):
                self._final_namespaces.add(event["metadata"].get(_NAMESPACE, ""))
        elif kind == "on_chat_model_stream" and "nostream" not in event["tags"]:
            return str(event["data"]["chunk"].text) if self._inner_text or self._is_answer(event) else ""
        return ""

    def _is_answer(self, event: Event) -> bool:
        parents = event["parent_ids"]
        if self._is_graph:
            return event["metadata"].get(_NAMESPACE) in self._final_namespaces and self._tool_runs.isdisjoint(parents)
        if isinstance(self._served, RunnableSequence):
            has_parser = type(self._served.last) is StrOutputParser
            last_step = len(self._served.steps) - has_parser
            return len(parents) == _STEP_DEPTH and f"seq:step:{last_step}" in event["tags"]
        return len(parents) == _SERVED_DEPTH


def _can_end(graph: Runnable[Any, Any], node: str) -> bool:
    """A node that always leads to another one writes a plan, a draft, or text that is still to be checked."""
    if node.endswith(_MIDDLEWARE_NODES):
        return False
    builder = getattr(graph, "builder", None)
    if builder is None or node not in builder.nodes:
        return node in graph.nodes
    # The possible targets of each way out. They are empty if the graph does not declare them.
    exits = [[end] for start, end in builder.edges if start == node]
    exits += [[end] for starts, end in builder.waiting_edges if node in starts]
    exits += [list((branch.ends or {}).values()) for branch in builder.branches.get(node, {}).values()]
    exits.append(list(builder.nodes[node].ends or ()))
    return all(_END in targets for targets in exits if targets)
