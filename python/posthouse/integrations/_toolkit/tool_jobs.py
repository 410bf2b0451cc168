"""Runs a served agent's tool calls as children of its call, which a later attempt finds by their keys."""

from __future__ import annotations

import asyncio
import collections
import contextvars
import dataclasses
import logging
import time
from typing import TYPE_CHECKING

from ..._calls.calls import CallOptions, Calls
from ..._calls.children import Children
from ..._calls.payload import Value
from ...errors import PosthouseError
from ...question import Ask, Question
from .results import Shown
from .served_run import OpenQuestion, RunPaused, ServedRun, digest
from .sessions import ToolSessions
from .skill_tools import error_text

if TYPE_CHECKING:
    from .tool_calls import ToolCaller

logger = logging.getLogger("posthouse")

# A cancelled handler has 5 s to clean up.
CANCEL_SECONDS = 3.0
current_jobs: contextvars.ContextVar[ToolJobs | None] = contextvars.ContextVar("posthouse jobs", default=None)


class ToolCallError(Exception):
    """A tool's call has failed. The text is for the model."""


@dataclasses.dataclass
class Place:
    """A tool call's position in a served run. A later attempt that repeats the tool call has the same position."""

    jobs: ToolJobs
    # The step of the run, such as one response of the model. Only the latest step is ever repeated.
    step: str
    name: str
    is_paused: bool = False


class Activity:
    """Counts the tools that run, so that a question waits for the parallel ones."""

    def __init__(self) -> None:
        self._count = 0
        self.idle = asyncio.Event()
        self.idle.set()

    def __enter__(self) -> None:
        self._count += 1
        self.idle.clear()

    def __exit__(self, *_: object) -> None:
        self._count -= 1
        if not self._count:
            self.idle.set()


class ToolJobs:
    """Lives in the event loop of the call's handler."""

    def __init__(self, run: ServedRun, calls: Calls) -> None:
        self.run = run
        self._calls = calls
        self._handler = asyncio.current_task()
        self._activity = Activity()
        # Equal calls at one place are separate jobs, as in a node with a loop.
        self.repetitions: collections.Counter[str] = collections.Counter()
        # By key: the open jobs of tools that another agent has made. Only that agent can cancel them.
        self._foreign: dict[str, ToolCaller] = {}
        self._sessions: ToolSessions | None = None
        # Whether the framework stores its steps elsewhere, so that no save of the run follows a tool.
        self.must_save_sessions = False
        self._saved_sessions = run.record.sessions

    @property
    def is_leaving(self) -> bool:
        """Whether the worker gives up this attempt."""
        return self.run.call.is_cancelled or bool(self._handler and self._handler.cancelling())

    async def call(self, caller: ToolCaller, arguments: object, place: Place) -> Shown:
        """Raises ``ToolCallError``, or ``RunPaused`` once the run has the skill's question."""
        record = self.run.record
        if record.step != place.step:
            record.step = place.step
            record.outcomes = {}
            self.repetitions.clear()
        name = digest(record.id, place.step, place.name, caller.tool.skill.name, arguments)
        self.repetitions[name] += 1
        key = f"{name}-{self.repetitions[name]}"
        if (outcome := record.outcomes.get(key)) is None:
            try:
                with self._activity:
                    outcome = record.outcomes[key] = await self._outcome(caller, arguments, key)
                    await self._save_sessions()
            except RunPaused:
                place.is_paused = True
                await self._activity.idle.wait()
                raise
        if "error" in outcome:
            raise ToolCallError(outcome["error"])
        return Shown(outcome["text"], outcome["files"])

    async def _outcome(self, caller: ToolCaller, arguments: object, key: str) -> dict[str, Value]:
        record = self.run.record
        sessions = self._sessions_for(caller)
        options = self._options(caller, key)
        try:
            is_stored = await self._record(caller, key, options)
            # A job that has asked is never submitted again: if it was cancelled meanwhile, it would start anew.
            shown = await caller.send(arguments, options, sessions, is_stored and key in record.asking_jobs)
        except _Asked as asked:
            record.asking_jobs[key] = caller.tool.skill.name
            self.run.add_questions([asked.open])
            raise RunPaused from None
        except ToolCallError as error:
            if getattr(error.__cause__, "code", "") in ("timeout", "too_large"):
                await self._cancel(caller, key)
            self._forget(key)
            return {"error": str(error)}
        except asyncio.CancelledError:
            # The framework has given up this tool, as at a timeout of its own.
            if not (self.is_leaving or record.questions):
                await self._cancel(caller, key)
            raise
        finally:
            record.sessions = dict(sessions.addresses)
        self._forget(key)
        return {"text": shown.text, "files": shown.files}

    async def adopt_asking_jobs(self) -> None:
        """A run that version 0.4.0 has parked has these jobs in its record alone."""
        for key, skill in self.run.record.asking_jobs.items():
            await self._record_child(skill, key, CallOptions(None))

    async def _record(self, caller: ToolCaller, key: str, options: CallOptions) -> bool:
        """Returns whether the job may only be followed."""
        if not caller.belongs_to(self._calls):
            self._foreign[key] = caller
            return True
        try:
            return await self._record_child(caller.tool.skill.name, key, options)
        except PosthouseError as error:
            raise ToolCallError(error_text(error)) from error

    async def _record_child(self, skill: str, key: str, options: CallOptions) -> bool:
        lease = self.run.call._reader.exchange.handle
        has_asked = key in self.run.record.asking_jobs
        return await Children(self._calls).record(lease, skill, key, options, is_key=True, is_stored=has_asked)

    async def _save_sessions(self) -> None:
        sessions = self.run.record.sessions
        if self.must_save_sessions and sessions != self._saved_sessions and await self.run.save():
            self._saved_sessions = sessions

    def _sessions_for(self, caller: ToolCaller) -> ToolSessions:
        """A resumed run goes on with the workers that have its tools' state."""
        if self._sessions is None:
            saved = self.run.record.sessions
            self._sessions = ToolSessions(saved) if saved else caller.sessions
        return self._sessions

    def _options(self, caller: ToolCaller, key: str) -> CallOptions:
        left = max(self.run.call.deadline - time.monotonic(), 0.001)
        if caller.on_question or not self.run.can_ask:
            return CallOptions(min(left, caller.timeout or left), key, on_question=caller.on_question)

        async def answer(question: Question) -> Value:
            name = f"{key}/{question.id}"
            if name in self.run.record.answers:
                return self.run.record.answers[name]
            raise _Asked(OpenQuestion(id=name, value=question.value, schema=question.schema))

        # A person may take as long as the outer call has, so the tool's timeout limits only the work between questions.
        return CallOptions(left, key, caller.timeout, on_question=answer)

    def _forget(self, key: str) -> None:
        record = self.run.record
        self._foreign.pop(key, None)
        record.asking_jobs.pop(key, None)
        for name in [one for one in record.answers if one.startswith(f"{key}/")]:
            del record.answers[name]

    async def _cancel(self, caller: ToolCaller, key: str) -> None:
        try:
            await caller.cancel(key, CANCEL_SECONDS)
        except RuntimeError as error:
            text = "cannot cancel the job of a tool of %s, which goes on until its deadline: %s (call id: %s)"
            logger.warning(text, self.run.call.skill, error, self.run.call.id)
        self._forget(key)

    async def cancel_foreign(self) -> None:
        await asyncio.gather(*(self._cancel(caller, key) for key, caller in self._foreign.items()))


class _Asked(Ask):
    """An ``Ask``, so that the span of the tool's call shows no error."""

    def __init__(self, question: OpenQuestion) -> None:
        super().__init__(question["value"])
        self.open = question
