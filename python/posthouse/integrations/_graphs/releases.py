"""Finds the steps of a saved run that a new release of its graph lacks. LangGraph would skip them, and succeed.

A step is a node or a join. Its name begins with the path of its subgraph.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from langgraph.checkpoint.base import BaseCheckpointSaver, CheckpointTuple
from langgraph.pregel import Pregel
from langgraph.types import Send, StateSnapshot

# The channels that start a node are `branch:to:NODE` and `join:NODE+NODE:NODE`.
_BRANCH = "branch:to:"
_JOIN = "join:"
_SENDS = "__pregel_tasks"


def steps_of(graph: Pregel, path: str = "") -> set[str]:
    steps = {path + one for one in graph.nodes} | {path + one for one in graph.channels if one.startswith(_JOIN)}
    for name, inner in graph.get_subgraphs():
        if isinstance(inner, Pregel):
            steps |= steps_of(inner, f"{path}{name}|")
    return steps


async def pending_steps(state: StateSnapshot, saver: BaseCheckpointSaver[Any], path: str = "") -> set[str]:
    """The steps that the checkpoint has yet to pass. ``state.next`` has only those that the present graph knows."""
    saved = await saver.aget_tuple(state.config)
    steps = {path + one for one in _pending_in(saved)} if saved else set()
    for task in state.tasks:
        if isinstance(task.state, StateSnapshot) and task.state.created_at:
            steps |= await pending_steps(task.state, saver, f"{path}{task.name}|")
    return steps


def _pending_in(saved: CheckpointTuple) -> Iterator[str]:
    # A finished task of the open step has its writes beside the checkpoint.
    writes = [(channel, value) for _, channel, value in saved.pending_writes or ()]
    for channel, value in [*saved.checkpoint["channel_values"].items(), *writes]:
        if channel == _SENDS:
            yield from (one.node for one in ([value] if isinstance(value, Send) else value) if isinstance(one, Send))
        elif channel.startswith(_BRANCH):
            yield channel.removeprefix(_BRANCH)
        elif channel.startswith(_JOIN):
            # The value has the nodes that have arrived. That of a deferred join also has a flag.
            arrived = value[0] if isinstance(value, tuple | list) else value
            if arrived:
                yield channel
