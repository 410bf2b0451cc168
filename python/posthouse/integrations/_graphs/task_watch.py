"""Finds the work that a skill's question would repeat, as LangGraph runs an interrupted task from its beginning."""

from __future__ import annotations

import contextlib
import contextvars
import dataclasses
from collections.abc import Iterator
from uuid import UUID

from langchain_core.callbacks import BaseCallbackHandler
from langchain_core.runnables import ensure_config
from langchain_core.tracers.context import register_configure_hook
from langgraph.errors import GraphInterrupt

from ..._calls.payload import Value
from .tools import CHECKPOINTER, JOB_INTERRUPT, SKILL_MARK

# A handler in the run's config could replace the graph's own handlers, or be replaced by those of a node.
_current: contextvars.ContextVar[TaskWatch | None] = contextvars.ContextVar("posthouse tasks", default=None)
register_configure_hook(_current, inheritable=True)


@dataclasses.dataclass
class _Task:
    # The tools that the last message of the task's input calls, if it has several calls.
    requested: set[str]
    skills: set[str] = dataclasses.field(default_factory=set)
    # By the id of LangChain's run: the local tools and models that have started, and have no task of their own.
    work: dict[UUID, str] = dataclasses.field(default_factory=dict)

    def repeated(self) -> list[str]:
        # A node that calls the skills itself may run the other tools as plain functions, which no callback reports.
        unseen = sorted(self.requested - self.skills) if self.skills else []
        return [*self.work.values(), *(f"the tool {one}" for one in unseen)]


class TaskWatch(BaseCallbackHandler):  # type: ignore[misc]
    """Watches one pass. Blocking nodes call it from their threads."""

    run_inline = True

    def __init__(self) -> None:
        # The tasks that a skill's question has interrupted.
        self.interrupted: list[_Task] = []
        # By namespace.
        self._running: dict[str, _Task] = {}
        self._namespaces: dict[UUID, str] = {}

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        token = _current.set(self)
        try:
            yield
        finally:
            _current.reset(token)

    def problem(self) -> str | None:
        """The reason why the pass cannot be resumed, if there is one."""
        if repeated := [name for one in self.interrupted for name in one.repeated()]:
            return (
                f"a skill has asked a question, and its answer could run {repeated[0]} again. Add the ToolNode or its "
                "graph directly with add_node, run each tool and model in its own @task, or pass on_question to tools()"
            )
        return None

    def on_chain_start(self, serialized: Value, inputs: Value, *, run_id: UUID, **details: Value) -> None:
        namespace = (details.get("metadata") or {}).get("langgraph_checkpoint_ns")
        if namespace and namespace not in self._running:
            self._running[namespace] = _Task(_requested(inputs))
            self._namespaces[run_id] = namespace

    def on_chain_end(self, outputs: Value, *, run_id: UUID, **_: Value) -> None:
        self._end(run_id)

    def on_chain_error(self, error: BaseException, *, run_id: UUID, **_: Value) -> None:
        interrupts = error.args[0] if isinstance(error, GraphInterrupt) else ()
        if (task := self._end(run_id)) and any(one.id == JOB_INTERRUPT for one in interrupts):
            self.interrupted.append(task)

    def on_tool_start(self, serialized: Value, input_str: str, *, run_id: UUID, **details: Value) -> None:
        is_job = SKILL_MARK in (details.get("metadata") or {}) and ensure_config()["configurable"].get(CHECKPOINTER)
        for task in self._owners():
            if is_job:
                task.skills.add(serialized["name"])
            else:
                task.work[run_id] = f"the tool {serialized['name']}"

    def on_tool_error(self, error: BaseException, *, run_id: UUID, **_: Value) -> None:
        # An interrupted tool has not finished, such as one that runs the asking subgraph.
        if isinstance(error, GraphInterrupt):
            for task in self._owners():
                task.work.pop(run_id, None)

    def on_llm_start(self, serialized: Value, prompts: Value, *, run_id: UUID, **_: Value) -> None:
        for task in self._owners():
            task.work[run_id] = "the model"

    on_chat_model_start = on_llm_start

    def _end(self, run_id: UUID) -> _Task | None:
        return self._running.pop(self._namespaces.pop(run_id, ""), None)

    def _owners(self) -> list[_Task]:
        """The present task, and in a subgraph without checkpoints also the tasks around it."""
        settings = ensure_config()["configurable"]
        namespace = settings.get("checkpoint_ns", "")
        if settings.get(CHECKPOINTER):
            return [task] if (task := self._running.get(namespace)) else []
        return [one for name, one in self._running.copy().items() if namespace.startswith(name)]


def _requested(state: Value) -> set[str]:
    messages = state.get("messages") if isinstance(state, dict) else getattr(state, "messages", state)
    calls = getattr(messages[-1], "tool_calls", None) if isinstance(messages, list) and messages else None
    return {one["name"] for one in calls} if calls and len(calls) > 1 else set()
