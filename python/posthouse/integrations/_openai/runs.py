"""Drives a run of the OpenAI Agents SDK from pause to pause, and saves its state before and after its tools."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from typing import Any, TypeAlias

import agents

from ..._calls.payload import Value
from .._toolkit.saved_context import SavedContext
from .._toolkit.served_run import RunInterrupted, RunLost, approval, digest
from .._toolkit.tool_jobs import Place, ToolJobs
from .gates import Gates, arguments_of

Result: TypeAlias = "agents.RunResult | agents.RunResultStreaming"
# Runs an agent with an input and further arguments, until it ends or pauses.
Advance = Callable[[agents.Agent[Any], Value, dict[str, Any]], Awaitable[Result]]


class SdkRun:
    """The run's checkpoint has the SDK's ``state`` as JSON text, the number of the model's ``responses``, and the
    ``verdicts`` of the gates for the last response."""

    def __init__(self, jobs: ToolJobs, served: agents.Agent[Any], context: SavedContext, is_gated: bool) -> None:
        self._run = jobs.run
        self._saved = self._run.record.checkpoint
        self._context = context
        self._verdicts: dict[str, bool] = dict(self._saved.get("verdicts", {}))
        self._gates = Gates(lambda name: Place(jobs, str(self._saved["responses"]), name), self._verdicts)
        self._agent = self._gates.copy_of(served) if is_gated else served
        own_hooks = context.arguments.get("hooks") or agents.RunHooks()
        hooks = self._gates.relay(agents.RunHooks(), own_hooks, self._save_results)
        self._arguments = context.arguments | {"hooks": hooks}
        # The state from which the SDK has resumed. The SDK keeps it up to date only until the next model request.
        self._resumed: agents.RunState[Any] | None = None
        # The names of the answers that the SDK has got since the last checkpoint.
        self._applied: list[str] = []
        self._problem = ""
        self._run.before_saving.append(self._check_checkpoint)

    async def finish(self, request: Value, advance: Advance) -> Result:
        """Raises ``RunPaused`` if the run has questions."""
        state = await self._restore() if "state" in self._saved else None
        while True:
            if state:
                self._decide(state, self._next_items(state))
            self._resumed = state
            result = await advance(self._agent, state or request, self._arguments)
            self._run.check_no_questions()
            if not result.interruptions:
                return result
            if not self._run.can_save:
                raise RunInterrupted
            state = result.to_state()
            self._gates.is_continuing = True
            self._saved["responses"] = len(result.raw_responses)
            self._take_checkpoint(state)
            # This raises `RunPaused` if only a person can decide the next tools.
            self._next_items(state)
            await self._run.save()

    async def _restore(self) -> agents.RunState[Any]:
        context = self._arguments.get("context")
        try:
            return await agents.RunState.from_string(self._agent, self._saved["state"], context_override=context)
        except agents.UserError as error:
            raise RunLost(f"its state does not fit this worker's agent: {error}") from error

    def _next_items(self, state: agents.RunState[Any]) -> list[agents.ToolApprovalItem]:
        """As in the SDK alone, the tools that need no approval finish before anybody is asked about the others."""
        pending = state.get_interruptions()
        if items := [one for one in pending if not self._gates.needs_person(one)]:
            for item in items:
                self._run.record.answers.setdefault(_name(item), True)
        else:
            items = pending
            self._run.add_questions(approval(_name(one), one.qualified_name or "", arguments_of(one)) for one in items)
            self._run.check_no_questions()
        # A skill's question takes the run back to its checkpoint, so all other tools finish before the skills.
        others = [one for one in items if not self._gates.is_skill(one)]
        return others if others and self._run.can_ask else items

    def _decide(self, state: agents.RunState[Any], items: list[agents.ToolApprovalItem]) -> None:
        for item in items:
            self._applied.append(_name(item))
            if self._run.record.answers[_name(item)] is True:
                state.approve(item)
            else:
                state.reject(item)

    async def _save_results(self) -> None:
        self._run.check_no_questions()
        self._verdicts.clear()
        if state := self._resumed:
            self._resumed = None
            self._take_checkpoint(state)
            await self._run.save()

    def _take_checkpoint(self, state: agents.RunState[Any]) -> None:
        while self._applied:
            self._run.record.answers.pop(self._applied.pop(), None)
        self._run.record.outcomes.clear()
        self._saved["verdicts"] = dict(self._verdicts)
        self._context.capture()
        try:
            fields = state.to_json(context_serializer=lambda _: {})
            _drop_contexts(fields)
            self._saved["state"] = json.dumps(fields)
            self._problem = ""
        except (agents.UserError, TypeError, ValueError) as error:
            self._problem = str(error)

    def _check_checkpoint(self) -> None:
        if self._problem:
            raise ValueError(self._problem)


def _drop_contexts(fields: dict[str, Value]) -> None:
    """The SDK stores a mapping whole, with its handles, also in the state of each inner agent."""
    fields["context"]["context"] = fields["context"]["context"] and {}
    for call in (fields.get("last_processed_response") or {}).get("functions", ()):
        if "agent_run_state" in call:
            _drop_contexts(call["agent_run_state"])


def _name(item: agents.ToolApprovalItem) -> str:
    return digest(item.agent.name, item.qualified_name, item.call_id, item.arguments)
