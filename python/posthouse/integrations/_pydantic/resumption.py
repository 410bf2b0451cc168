"""Saves a run of Pydantic AI after each response and each tool, and turns its approvals into questions."""

from __future__ import annotations

import contextvars
import dataclasses
from collections.abc import Awaitable, Callable
from typing import Any

import pydantic
from pydantic_ai import (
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
    """The run's checkpoint: its ``messages`` and ``usage``, its ``step``, and the ``outcomes`` of that step's tools."""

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
        self.call_ids: list[str] = []
        self.run.before_saving.append(self._export)

    def _export(self) -> None:
        self.run.record.checkpoint = {
            "step": self.step,
            "shown": dict(self.shown),
            "messages": dump_messages(self.messages),
            "usage": _USAGE.dump_json(self.usage).decode(),
            "outcomes": _OUTCOMES.dump_json(self.outcomes).decode(),
        }

    async def begin_step(self, context: RunContext[Any], response: messages.ModelResponse) -> None:
        self.call_ids = [one.tool_call_id for one in response.tool_calls]
        self.messages = list(context.messages)
        self.usage = context.usage
        await self.run.save()

    async def end_step(self, context: RunContext[Any], results: messages.ModelRequest) -> None:
        self.step += 1
        self.call_ids = []
        self.messages = [*context.messages, results]
        self.outcomes.clear()
        self.shown.clear()
        self.run.record.outcomes.clear()
        self.run.record.answers.clear()
        await self.run.save()

    async def execute(self, place: Place, work: Callable[[], Awaitable[Value]]) -> Value:
        """Runs a tool, unless an earlier attempt has its outcome."""
        if place.name in self.outcomes:
            kind, outcome = self.outcomes[place.name]
            if kind == "returned":
                return outcome
            raise (ToolFailed if kind == "failed" else ModelRetry)(outcome.return_value)
        try:
            result = await work()
        except (ToolFailed, ToolFailedError, ModelRetry, ToolRetryError) as error:
            kind = "failed" if isinstance(error, ToolFailed | ToolFailedError) else "retried"
            await self._note(place, kind, str(error))
            raise
        await self._note(place, "returned", result)
        return result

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
                return await progress.execute(place, lambda: handler(args))
        except RunPaused:
            # The exception cancels the parallel tools.
            await progress.activity.idle.wait()
            raise
        finally:
            _current_tool.reset(token)

    async def handle_deferred_tool_calls(
        self, ctx: RunContext[Any], *, requests: DeferredToolRequests
    ) -> DeferredToolResults | None:
        run = self.progress.run
        # A caller must not supply the result of a tool that runs elsewhere.
        if not run.can_ask or any(requests.kind(one.tool_call_id) != "question" for one in requests.calls):
            return None
        questions = {one.tool_call_id: _question(requests, one) for one in [*requests.approvals, *requests.calls]}
        for one in questions.values():
            shown = one["value"]
            shown["arguments"] = self.progress.shown.setdefault(one["id"], shown["arguments"])
        run.add_questions(questions.values())
        run.check_no_questions()
        answers = {name: run.record.answers[one["id"]] for name, one in questions.items()}
        return requests.build_results(
            approvals={one.tool_call_id: answers[one.tool_call_id] is True for one in requests.approvals},
            calls={one.tool_call_id: answers[one.tool_call_id] for one in requests.calls},
        )


def question_id(kind: str, call: messages.ToolCallPart) -> str:
    return digest(kind, call.tool_call_id, call.tool_name)


def _question(requests: DeferredToolRequests, call: messages.ToolCallPart) -> OpenQuestion:
    kind = requests.kind(call.tool_call_id)
    name = question_id(kind, call)
    arguments = requests.validated_args.get(call.tool_call_id, call.args_as_dict())
    if kind == "approval":
        return approval(name, call.tool_name, arguments)
    return OpenQuestion(id=name, value={"kind": kind, "tool": call.tool_name, "arguments": arguments}, schema=None)
