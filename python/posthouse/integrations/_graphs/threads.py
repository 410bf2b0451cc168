"""Runs a graph on its call's thread, from wherever an earlier attempt or a question has left it."""

from __future__ import annotations

import dataclasses
import uuid
from typing import Any

import langgraph.types
from langchain_core.messages import AIMessage, ToolMessage
from langchain_core.runnables import Runnable, RunnableConfig
from langgraph.types import Command, StateSnapshot

from ..._calls.payload import Value
from .._toolkit.saved_context import SavedContext
from .._toolkit.served_run import OpenQuestion, RunInterrupted, RunLost, digest
from .._toolkit.tool_jobs import ToolJobs
from .call_saver import CallSaver
from .context_saver import ContextSaver, saving
from .interrupts import breakpoint_question, breakpoints, read_interrupt, resume_value
from .releases import pending_steps, steps_of
from .results import GraphPass, run_graph, unbound
from .task_watch import TaskWatch
from .tools import CHECKPOINTER, JOB_INTERRUPT, RUN_ID

# Earlier versions of LangGraph give all interrupts of one task the same id.
_HAS_UNIQUE_IDS = hasattr(langgraph.types, "_interrupt_id")
_CAUGHT = (
    "the graph has caught the interrupt for a skill's question, so no answer could reach that skill. "
    "Let GraphInterrupt pass each except clause and fallback, or pass on_question to tools()"
)
_ABANDONED = "The turn ended before this tool call had a result. The tool may not have run."


class RunDeclined(Exception):
    def __init__(self) -> None:
        super().__init__("the caller has declined to continue the run at a breakpoint")


class ThreadRun:
    """The run's checkpoint has these fields, beside those of a ``CallSaver``:

    - ``thread``: the thread's id, and ``base``: the id of its last checkpoint before the run.
    - ``interrupts``: by id, the ``form``, the ``questions`` and the ``digest`` of those at the last pause.
    - ``breakpoints``: the ids of the questions about breakpoints.
    - ``delivered``: by id, the ``value`` and the ``digest`` of the interrupts that the graph may have resumed.
    - ``steps``: those of the graph's release that has run last.
    - ``fork``: the checkpoint from which a run starts again.
    - ``lost``: the reason why no attempt may continue the run.
    """

    def __init__(
        self, jobs: ToolJobs, graph: Runnable[Any, Any], config: RunnableConfig, context: SavedContext
    ) -> None:
        self._jobs = jobs
        self._run = jobs.run
        self._graph = graph
        self._saved = self._run.record.checkpoint
        self._arguments = {"durability": "sync", **context.arguments}
        thread = self._saved.setdefault("thread", str(config["configurable"]["thread_id"]))
        # LangGraph copies the run's id into the metadata of each checkpoint.
        self._settings = {**config["configurable"], "thread_id": thread, RUN_ID: self._run.record.id}
        self._context_saver = None
        if not unbound(graph).checkpointer or "spaces" in self._saved:
            self._settings[CHECKPOINTER] = CallSaver(self._run)
        else:
            jobs.must_save_sessions = True
            self._context_saver = ContextSaver(self._run, context) if context.can_change else None
        self._fork = self._saved.get("fork", self._settings.pop("checkpoint_id", None))
        # Whether an earlier attempt has brought the graph to its end.
        self.was_finished = False
        self._config = config

    async def finish(self, request: Value, is_chat: bool) -> GraphPass:
        """Raises ``RunPaused`` if the run has questions."""
        if "lost" in self._saved:
            raise RunLost(self._saved["lost"])
        state = await self._state()
        is_own_thread = self._saved["thread"] == self._run.record.id
        if state.created_at and (is_own_thread or state.metadata.get(RUN_ID) == self._run.record.id):
            await self._check_release(state)
            self.was_finished = not state.tasks and self._run.call.attempt > 1
            outcome = await self._resume(state)
        elif "interrupts" in self._saved:
            raise RunLost(
                "another run has used its thread meanwhile"
                if state.created_at
                else "the graph's checkpointer lacks its checkpoint. Give all workers one persistent checkpointer"
            )
        else:
            outcome = await self._begin(state, request, is_chat)
        if outcome.is_paused:
            await self._pause(outcome)
        return outcome

    async def _check_release(self, state: StateSnapshot) -> None:
        graph = unbound(self._graph)
        steps = steps_of(graph)
        if removed := set(self._saved.get("steps", ())) - steps:
            saver = self._settings.get(CHECKPOINTER) or graph.checkpointer
            if missing := removed & await pending_steps(state, saver):
                raise RunLost(f"its next step is {min(missing)}, which this release of the graph does not have")
        # The functional API has no channel for each step, and a run of version 0.4.0 has no `steps`.
        if self._saved.get("interrupts") and not state.interrupts:
            raise RunLost("this release of the graph does not have the step that has asked")
        self._saved["steps"] = sorted(steps)

    async def discard(self) -> None:
        """Makes the call's next ``ThreadRun`` start again, on the thread as it was before this run."""
        thread = self._saved["thread"]
        is_shared = thread != self._run.record.id and CHECKPOINTER not in self._settings
        fork = self._saved.get("base")
        if is_shared and not fork and "base" in self._saved:
            # The first checkpoint of a thread has no values yet.
            async for state in unbound(self._graph).aget_state_history({"configurable": self._settings}):
                fork = state.config["configurable"]["checkpoint_id"]
        name = uuid.uuid4().hex
        checkpoint = {"thread": thread, "fork": fork} if is_shared else {"thread": name}
        self._run.before_saving.clear()
        self._run.before_asking.clear()
        self._run.record = dataclasses.replace(
            self._run.record, id=name, checkpoint=checkpoint, answers={}, outcomes={}, has_text=False, context=[]
        )

    async def _state(self, checkpoint: str | None = None) -> StateSnapshot:
        settings = self._settings | ({"checkpoint_id": checkpoint} if checkpoint else {})
        return await unbound(self._graph).aget_state({"configurable": settings}, subgraphs=not checkpoint)

    async def _pass(self, request: Value, checkpoint: str | None = None) -> GraphPass:
        self._jobs.repetitions.clear()
        settings = self._settings | ({"checkpoint_id": checkpoint} if checkpoint else {})
        watch = TaskWatch()
        with watch.watching(), saving(self._context_saver):
            outcome = await run_graph(self._graph, request, {**self._config, "configurable": settings}, self._arguments)
        is_caught = self._run.record.questions and not (outcome.is_paused and watch.interrupted)
        if problem := _CAUGHT if is_caught else watch.problem():
            # A retry would go on from the checkpoint, as if all were well.
            self._saved["lost"] = problem
            await self._run.save()
            raise RunLost(problem)
        return outcome

    async def _begin(self, state: StateSnapshot, request: Value, is_chat: bool) -> GraphPass:
        self._saved["steps"] = sorted(steps_of(unbound(self._graph)))
        self._saved["base"] = self._fork or state.config["configurable"].get("checkpoint_id")
        if is_chat and state.tasks and isinstance(state.values, dict) and not self._fork:
            request = {"messages": await self._missing_results(state) + request["messages"]}
        await self._run.save()
        return await self._pass(request, self._fork)

    async def _missing_results(self, state: StateSnapshot) -> list[ToolMessage]:
        """Providers refuse a history in which a tool call of an unfinished turn has no result."""
        # New input discards the writes of the unfinished step, which only `state` includes.
        finished = {one.tool_call_id: one for one in state.values.get("messages", ()) if isinstance(one, ToolMessage)}
        messages = list((await self._state(self._saved["base"])).values.get("messages", ()))
        stored = {one.id for one in messages if isinstance(one, ToolMessage)}
        finished = {name: one for name, one in finished.items() if one.id not in stored}
        answered = set()
        while messages and isinstance(messages[-1], ToolMessage):
            answered.add(messages.pop().tool_call_id)
        calls = messages[-1].tool_calls if messages and isinstance(messages[-1], AIMessage) else []
        return [
            finished.get(one["id"]) or ToolMessage(_ABANDONED, tool_call_id=one["id"], name=one["name"], status="error")
            for one in calls
            if one["id"] not in answered
        ]

    async def _resume(self, state: StateSnapshot) -> GraphPass:
        answers = self._run.record.answers
        if any(answers.get(one) is False for one in self._saved.get("breakpoints", ())):
            raise RunDeclined
        self._ask_to_continue(list(breakpoints(unbound(self._graph), state, self._arguments)))
        self._run.check_no_questions()
        if interrupts := self._saved.get("interrupts"):
            outcome = await self._deliver(interrupts)
        else:
            outcome = await self._pass(None)
            # An interrupt that comes again after a crash has not got its answer.
            if lost := self._undelivered(outcome):
                outcome = await self._pass(Command(resume=lost))
        base = self._saved.get("base")
        outcome.include_writes_since((await self._state(base)).values if base else {})
        return outcome

    async def _deliver(self, interrupts: dict[str, Value]) -> GraphPass:
        """LangGraph gives an answer that it gets twice to the task's next interrupt, so the delivery is saved first."""
        answers = self._run.record.answers
        values = {
            name: resume_value(one["form"], [answers.pop(question) for question in one["questions"]])
            for name, one in interrupts.items()
        }
        delivered = {name: {"value": value, "digest": interrupts[name]["digest"]} for name, value in values.items()}
        self._saved.update(interrupts={}, delivered=delivered)
        if not await self._run.save():
            raise RunLost("its state cannot be saved with the answer")
        return await self._pass(Command(resume=values))

    def _undelivered(self, outcome: GraphPass) -> dict[str, Value]:
        delivered = self._saved.get("delivered", {}) if _HAS_UNIQUE_IDS else {}
        return {
            name: delivered[name]["value"]
            for name, one in outcome.interrupts.items()
            if name in delivered and delivered[name]["digest"] == digest(repr(one.value))
        }

    async def _pause(self, outcome: GraphPass) -> None:
        if not self._run.can_ask:
            raise RunInterrupted
        interrupts = {}
        for name, one in outcome.interrupts.items():
            if name != JOB_INTERRUPT:
                form, questions = read_interrupt(one)
                self._run.add_questions(questions)
                names = [question["id"] for question in questions]
                interrupts[name] = {"form": form, "questions": names, "digest": digest(repr(one.value))}
        self._saved.update(interrupts=interrupts, delivered={})
        if not outcome.interrupts:
            found = list(breakpoints(unbound(self._graph), await self._state(), self._arguments))
            self._ask_to_continue(found or [breakpoint_question(uuid.uuid4().hex, [])])
        self._run.check_no_questions()
        raise RunInterrupted

    def _ask_to_continue(self, questions: list[OpenQuestion]) -> None:
        self._saved["breakpoints"] = [one["id"] for one in questions]
        self._run.add_questions(questions)
