"""Saves a run of Pydantic AI after each response and each tool, and turns its approvals into questions."""

from __future__ import annotations

import contextlib
import contextvars
import dataclasses
from collections.abc import Awaitable, Callable
from typing import Any

import pydantic
from pydantic_ai import (
    ApprovalRequired,
    CallDeferred,
    CallToolsNode,
    DeferredToolRequests,
    DeferredToolResults,
    ModelRequestNode,
    ModelRetry,
    RunContext,
    RunUsage,
    ToolFailed,
    ToolReturn,
    messages,
)
from pydantic_ai.capabilities import AbstractCapability
from pydantic_ai.exceptions import ToolFailedError, ToolRetryError

from ..._calls.payload import Value
from .._toolkit.served_run import OpenQuestion, RunPaused, approval, digest
from .._toolkit.tool_jobs import Activity, Place, ToolJobs
from .contents import dump_messages, load_messages

_USAGE = pydantic.TypeAdapter(RunUsage)
_OUTCOMES = pydantic.TypeAdapter(
    dict[str, tuple[str, ToolReturn]], config=pydantic.ConfigDict(ser_json_bytes="base64", val_json_bytes="base64")
)
# The id of Pydantic AI's run, and the place of its tool call that runs in this context.
_current_tool: contextvars.ContextVar[tuple[str, Place] | None] = contextvars.ContextVar("posthouse tool", default=None)


def place_of(context: RunContext[Any]) -> Place | None:
    """An inner agent's tool has no place, as that agent's run is not saved."""
    current = _current_tool.get()
    return current[1] if current and (current[0], current[1].name) == (context.run_id, context.tool_call_id) else None


class Progress:
    """The run's checkpoint: its ``messages`` and ``usage``, its ``step``, and the ``outcomes`` of that step's tools.

    After a pause, Pydantic AI resumes the step with ``DeferredToolResults``. It has no such form for a step that a
    crash or a skill's question has cut short, so that step is replayed, and each recorded call ends as it did before.
    """

    def __init__(self, jobs: ToolJobs) -> None:
        self.jobs = jobs
        self.run = jobs.run
        self.activity = Activity()
        saved = self.run.record.checkpoint
        self.step: int = saved.get("step", 0)
        self.messages = load_messages(saved.get("messages", "[]"))
        self.usage = _USAGE.validate_json(saved.get("usage", "{}"))
        # By the id of the tool call: `returned`, `failed` or `retried`, and the value or the error's text.
        self.outcomes = _OUTCOMES.validate_json(saved.get("outcomes", "{}"))
        # By the question's id: the arguments that the caller has been shown in this step.
        self.shown: dict[str, Value] = saved.get("shown", {})
        # The ids of the questions for which this step's tools have deferred. Version 0.4.0 has stored only `shown`.
        self.deferred: list[str] = saved.get("deferred", list(self.shown))
        # The step's last pause: the messages with the finished calls' `results`, and by the id of each other call the
        # id of its question, in `approvals` or `calls`.
        self.paused: dict[str, Value] | None = saved.get("paused")
        # The calls that no handler of the program has resolved, and the run's own list of messages.
        self.unresolved: tuple[DeferredToolRequests, list[messages.ModelMessage]] | None = None
        self.call_ids: list[str] = []
        self.run.before_saving.append(self._export)

    def _export(self) -> None:
        self.run.record.checkpoint = {
            "step": self.step,
            "shown": dict(self.shown),
            "deferred": list(self.deferred),
            "paused": self.paused,
            "messages": dump_messages(self.messages),
            "usage": _USAGE.dump_json(self.usage).decode(),
            "outcomes": _OUTCOMES.dump_json(self.outcomes).decode(),
        }

    def pause(self, requests: DeferredToolRequests, history: list[messages.ModelMessage]) -> None:
        """Raises ``RunPaused``, unless the caller cannot settle these calls."""
        # A caller must not supply the result of a tool that runs elsewhere.
        if not self.run.can_ask or any(requests.kind(one.tool_call_id) != "question" for one in requests.calls):
            return
        questions = {one.tool_call_id: _question(requests, one) for one in [*requests.approvals, *requests.calls]}
        for one in questions.values():
            # A call that is deferred again needs a new answer.
            self.run.record.answers.pop(one["id"], None)
            self.shown[one["id"]] = one["value"]["arguments"]
        results = [dataclasses.replace(one, state="complete") for one in history[_step_end(history) :] if one.parts]
        self.paused = {
            "results": dump_messages(results),
            "approvals": {one.tool_call_id: questions[one.tool_call_id]["id"] for one in requests.approvals},
            "calls": {one.tool_call_id: questions[one.tool_call_id]["id"] for one in requests.calls},
        }
        self.run.add_questions(questions.values())
        raise RunPaused

    def resumption(self) -> dict[str, Value]:
        """The arguments with which a run continues from this checkpoint."""
        if not self.paused:
            return {"message_history": self.messages, "deferred_tool_results": None}
        answers = self.run.record.answers
        decisions = DeferredToolResults(
            approvals={call: answers[name] is True for call, name in self.paused["approvals"].items()},
            calls={call: answers[name] for call, name in self.paused["calls"].items()},
        )
        history = self.messages[: _step_end(self.messages)] + load_messages(self.paused["results"])
        return {"message_history": history, "deferred_tool_results": decisions}

    async def begin_step(self, context: RunContext[Any], response: messages.ModelResponse) -> None:
        self.call_ids = [one.tool_call_id for one in response.tool_calls]
        if not self.paused:
            self.messages = list(context.messages)
        self.usage = context.usage
        await self.run.save()

    async def end_step(self, context: RunContext[Any], results: messages.ModelRequest) -> None:
        self.step += 1
        self.call_ids = []
        self.messages = [*context.messages, results]
        self.outcomes.clear()
        self.shown.clear()
        self.deferred.clear()
        self.paused = None
        self.run.record.outcomes.clear()
        self.run.record.answers.clear()
        await self.run.save()

    async def validate(self, call: messages.ToolCallPart, work: Callable[[], Awaitable[Value]]) -> Value:
        """Validates a call's arguments. A validator cannot change the outcome that an earlier attempt has recorded."""
        if call.tool_call_id in self.outcomes:
            self._replay(call.tool_call_id)
            # The program's hooks expect validated arguments, although the tool does not run again.
            with contextlib.suppress(Exception):
                return await work()
            return call.args_as_dict()
        try:
            return await work()
        except (ToolFailed, ModelRetry) as error:
            self.outcomes[call.tool_call_id] = (_failure_kind(error), ToolReturn(str(error)))
            raise

    async def execute(
        self, place: Place, call: messages.ToolCallPart, is_approved: bool, work: Callable[[], Awaitable[Value]]
    ) -> Value:
        """Runs a tool, unless an earlier attempt has its outcome or has deferred it."""
        if place.name in self.outcomes:
            return self._replay(place.name)
        if not is_approved and question_id("approval", call) in self.deferred:
            raise ApprovalRequired
        if question_id("question", call) in self.deferred:
            raise CallDeferred(kind="question")
        try:
            result = await work()
        except (ApprovalRequired, CallDeferred) as deferral:
            self.deferred.append(question_id(deferral.kind if isinstance(deferral, CallDeferred) else "approval", call))
            raise
        except (ToolFailed, ToolFailedError, ModelRetry, ToolRetryError) as error:
            await self._note(place, _failure_kind(error), str(error))
            raise
        await self._note(place, "returned", result)
        return result

    def _replay(self, call_id: str) -> ToolReturn:
        kind, outcome = self.outcomes[call_id]
        if kind == "returned":
            return outcome
        raise (ToolFailed if kind == "failed" else ModelRetry)(outcome.return_value)

    async def _note(self, place: Place, kind: str, result: Value) -> None:
        # A hook of the program may have made a result of the pause.
        if place.is_paused:
            raise RunPaused
        self.outcomes[place.name] = (kind, result if isinstance(result, ToolReturn) else ToolReturn(result))
        await self.run.save()


@dataclasses.dataclass
class Resumption(AbstractCapability[Any]):  # type: ignore[misc]
    progress: Progress

    async def before_node_run(self, ctx: RunContext[Any], *, node: Value) -> Value:
        self.progress.run.check_no_questions()
        if isinstance(node, CallToolsNode) and node.model_response.tool_calls:
            await self.progress.begin_step(ctx, node.model_response)
        elif isinstance(node, ModelRequestNode) and self.progress.call_ids:
            await self.progress.end_step(ctx, node.request)
        return node

    async def wrap_tool_validate(
        self, ctx: RunContext[Any], *, call: messages.ToolCallPart, tool_def: Value, args: Value, handler: Value
    ) -> Value:
        if self.progress.call_ids.count(call.tool_call_id) != 1:
            return await handler(args)
        return await self.progress.validate(call, lambda: handler(args))

    async def wrap_tool_execute(
        self, ctx: RunContext[Any], *, call: messages.ToolCallPart, tool_def: Value, args: Value, handler: Value
    ) -> Value:
        progress = self.progress
        if progress.call_ids.count(call.tool_call_id) != 1:
            return await handler(args)
        place = Place(progress.jobs, str(progress.step), call.tool_call_id)
        token = _current_tool.set((ctx.run_id, place))
        try:
            progress.run.check_no_questions()
            with progress.activity:
                return await progress.execute(place, call, ctx.tool_call_approved, lambda: handler(args))
        except RunPaused:
            # The exception cancels the parallel tools.
            await progress.activity.idle.wait()
            raise
        finally:
            _current_tool.reset(token)

    async def handle_deferred_tool_calls(
        self, ctx: RunContext[Any], *, requests: DeferredToolRequests
    ) -> DeferredToolResults | None:
        """Lets the run end with its requests. Only a step that version 0.4.0 has parked gets its answers here."""
        answers = {} if self.progress.paused else self.progress.run.record.answers
        results = DeferredToolResults()
        for call in requests.approvals:
            if (name := question_id("approval", call)) in answers:
                results.approvals[call.tool_call_id] = answers[name] is True
        for call in requests.calls:
            if (name := question_id(requests.kind(call.tool_call_id), call)) in answers:
                results.calls[call.tool_call_id] = answers[name]
        remaining = requests.remaining(results)
        self.progress.unresolved = remaining and (remaining, ctx.messages)
        return results


def _failure_kind(error: Exception) -> str:
    return "failed" if isinstance(error, ToolFailed | ToolFailedError) else "retried"


def _step_end(history: list[messages.ModelMessage]) -> int:
    """The position after the model's last response."""
    return max(index for index, one in enumerate(history, 1) if isinstance(one, messages.ModelResponse))


def question_id(kind: str, call: messages.ToolCallPart) -> str:
    return digest(kind, call.tool_call_id, call.tool_name)


def _question(requests: DeferredToolRequests, call: messages.ToolCallPart) -> OpenQuestion:
    kind = requests.kind(call.tool_call_id)
    name = question_id(kind, call)
    arguments = requests.validated_args.get(call.tool_call_id, call.args_as_dict())
    if kind == "approval":
        return approval(name, call.tool_name, arguments)
    return OpenQuestion(id=name, value={"kind": kind, "tool": call.tool_name, "arguments": arguments}, schema=None)
