"""An assistant's calls. The relay stores them and a handle names one in full, so a call outlives this process.

A handle lasts as long as the job's result. If the assistant withdraws a request before it has the handle, the call
is cancelled. If the server gets SIGTERM or is killed during that time, the call continues and its handle is lost.
With ``--wait 0``, the tool returns the handle as soon as the relay has stored the call.

The calls of skills with the tag ``session`` go to one worker, which the first call chooses. Until that call has a
result or a question, a further call waits for 10 s and then fails without having started. All clients of a server
share its sessions, and a restart begins new ones."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
import secrets
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from typing import Any, Literal

import anyio

from ..._backend import frames
from ..._calls.calls import CallOptions
from ..._calls.payload import Reader, Value
from ..._calls.port import Exchange
from ...catalogue import FoundSkill
from ...errors import PosthouseError, TransportError
from ...handle import CallHandle
from ...question import Question
from .._toolkit.sessions import Note, ToolSessions
from .._toolkit.skill_tools import error_text, result_text
from .access import RELAY_SECONDS, AgentAccess
from .catalogue import Catalogue
from .definitions import Json, shorten, text_result
from .replies import Replies

# The largest result that is read into memory, and the time for reading a stored one.
RESULT_BYTES = 16 << 20
READ_SECONDS = 30.0
PROGRESS_CHARACTERS = 500
# Clients end a server that still runs 2 s after its input was closed.
ABANDON_SECONDS = 1.5
# The jobs whose sessions and replies are remembered.
MOST_RECORDS = 10_000


@dataclass(frozen=True)
class Job:
    """The key has 8 hex digits of the time of creation, and 24 random ones."""

    skill: str
    key: str

    @classmethod
    def new(cls, skill: str) -> Job:
        return cls(skill, f"{int(time.time()):08x}{secrets.token_hex(12)}")

    @classmethod
    def parse(cls, handle: object) -> Job:
        if not (match := re.fullmatch(r"([\w.-]+/[\w.:@-]+)#([0-9a-f]{32})", str(handle).strip(), re.ASCII)):
            raise ValueError("this is not a handle: pass the whole text, which is tenant/skill# and 32 hex digits")
        return cls(match[1], match[2])

    @property
    def handle(self) -> str:
        return f"{self.skill}#{self.key}"

    @property
    def created(self) -> int:
        return int(self.key[:8], 16)


@dataclass(frozen=True)
class Outcome:
    """How far a job has come. ``status`` has the words of MCP's tasks, and ``result`` is a tool's result."""

    job: Job
    status: Literal["working", "input_required", "completed", "failed", "cancelled"]
    result: Json
    message: str = ""
    question: Question | None = None

    @property
    def is_open(self) -> bool:
        return self.status in ("working", "input_required")

    @classmethod
    def asking(cls, job: Job, question: Question) -> Outcome:
        working = cls.working(job, "The call has a question, which only the user can answer, in a form of the client.")
        return replace(working, status="input_required", question=question)

    @classmethod
    def working(cls, job: Job, message: str) -> Outcome:
        text = f"{message}\nDo not repeat the call. Get its result from posthouse_result with the handle {job.handle}"
        result = text_result(text) | {"structuredContent": {"handle": job.handle, "text": text}}
        return cls(job, "working", result, message)

    @classmethod
    def failure(cls, job: Job, error: Exception) -> Outcome:
        text = error_text(error)
        result = text_result(text, is_error=True)
        is_cancelled = getattr(error, "code", "") == "cancelled"
        return cls(job, "cancelled" if is_cancelled else "failed", result, text[:PROGRESS_CHARACTERS])


@dataclass
class _Record:
    replies: Replies
    # The address that the call was sent to.
    worker: str | None = None


class Unconfirmed(TransportError):
    """The relay may have stored the call. The text has the handle."""


class _Asked(Exception):
    """The call waits for an answer, so its result does not come yet."""

    def __init__(self, question: Question) -> None:
        self.question = question


async def _stop_at(question: Question) -> Value:
    raise _Asked(question)


class Jobs:
    _result_bytes = RESULT_BYTES
    _undelivered_reply = "The relay does not answer. It gets the user's answer when it is back."

    def __init__(self, access: AgentAccess, catalogue: Catalogue, timeout: float) -> None:
        self._access = access
        self._catalogue = catalogue
        self._timeout = timeout
        self._sessions = ToolSessions()
        self._records: dict[Job, _Record] = {}
        self._submissions: set[asyncio.Task[None]] = set()

    def for_user(self, error: Exception) -> Exception:
        """The error as the client may see it. The user of a local server is also its operator."""
        return error

    def _record(self, job: Job) -> _Record:
        if job not in self._records and len(self._records) >= MOST_RECORDS:
            self._records.pop(next(iter(self._records))).replies.close()
        return self._records.setdefault(job, _Record(Replies(self.for_user)))

    def replies(self, job: Job) -> Replies:
        return self._record(job).replies

    async def reply(self, job: Job, replies: object, revision: str) -> None:
        """Takes a client's replies to input requests. ``follow`` waits for their delivery."""
        if isinstance(replies, dict) and replies:
            self.replies(job).send(await self._handle(job), replies, revision)

    @contextlib.asynccontextmanager
    async def withdrawable(self, job: Job) -> AsyncIterator[None]:
        """Cancels the call if the client withdraws its request, as the client does not have the handle yet."""
        try:
            yield
        except asyncio.CancelledError:
            with anyio.move_on_after(ABANDON_SECONDS, shield=True), contextlib.suppress(PosthouseError):
                await (await self._handle(job)).cancel()
            raise

    async def start(self, skill: FoundSkill, request: Value, wait: float, answers_questions: bool) -> Outcome:
        """Every answer but a final one has the handle."""
        options = CallOptions(self._timeout, wait=RELAY_SECONDS, answers_questions=answers_questions)
        return await self._start(Job.new(skill.name), skill, request, wait, options)

    async def _start(self, job: Job, skill: FoundSkill, request: Value, wait: float, options: CallOptions) -> Outcome:
        async with self.withdrawable(job):
            await self._submit_in_session(job, skill, request, replace(options, key=job.key))
            with contextlib.suppress(PosthouseError, ValueError):
                if wait:
                    return await self._poll(job, wait)
            return Outcome.working(job, "The call was started.")

    async def _submit_in_session(self, job: Job, skill: FoundSkill, request: Value, options: CallOptions) -> None:
        """Returns once the call is stored. A session's first call is then watched until it names its worker."""
        stored: asyncio.Future[None] = asyncio.get_running_loop().create_future()

        async def attempt(options: CallOptions, note: Note) -> None:
            self._record(job).worker = options.worker
            await self._submit(job, request, options)
            stored.set_result(None)
            if options.reports_worker:
                note(await self._worker_of(job))

        submission = asyncio.create_task(self._sessions.run(skill, options, attempt))
        self._submissions.add(submission)
        submission.add_done_callback(self._submissions.discard)
        either: list[asyncio.Future[Any]] = [stored, submission]
        try:
            await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
        except asyncio.CancelledError:
            submission.cancel()
            raise
        if not stored.done():
            submission.result()

    async def _worker_of(self, job: Job) -> str:
        with await (await self._access.calls()).follow(frames.MODE_COLLECT, job.skill, job.key, None) as exchange:
            with contextlib.suppress(PosthouseError):
                # The address precedes the first piece, question or error.
                await exchange.next()
            return exchange.worker

    async def _submit(self, job: Job, request: Value, options: CallOptions) -> None:
        calls = await self._access.calls()
        try:
            await calls.submit(job.skill, request, options)
        except TransportError as error:
            if error.code == "unimplemented":
                raise
            text = f"the relay has not confirmed the call. Before you repeat it, ask posthouse_result for {job.handle} "
            raise Unconfirmed(text + "as the handle", error.code)._of_call(error.call_id) from error

    async def follow(self, job: Job, wait: float) -> Outcome:
        """An outage of the relay is no error here: a client would stop polling, and a model would repeat the call."""
        if not await self.replies(job).flush(max(wait, RELAY_SECONDS)):
            return Outcome.working(job, self._undelivered_reply)
        try:
            return await self._poll(job, wait)
        except TransportError:
            return Outcome.working(job, "The relay does not answer.")

    async def _poll(self, job: Job, wait: float) -> Outcome:
        """Raises ``ValueError`` for an unknown job, and ``PosthouseError`` if the job's state cannot be learnt."""
        if wait:
            # Only the status tells a failed call from a failure to ask.
            with contextlib.suppress(PosthouseError):
                return await self._read(job, wait)
        status = await (await self._handle(job)).status(RELAY_SECONDS)
        if status.state == "unknown":
            raise ValueError(
                "there is no call with this handle: it is mistyped, expired or lost. The call may have run"
            )
        if status.question:
            return Outcome.asking(job, status.question)
        if status.state in ("waiting", "delayed", "running"):
            message = "The call is running." if status.state == "running" else "The call waits for a worker."
            if status.progress is not None:
                progress = shorten(result_text(status.progress), PROGRESS_CHARACTERS)
                message += f" The skill reports: {json.dumps(progress, ensure_ascii=False)}"
            return Outcome.working(job, message)
        try:
            return await self._read(job, READ_SECONDS)
        except PosthouseError as error:
            if status.state == "succeeded":
                raise
            if error.code == "worker_gone":
                self._sessions.forget(self._record(job).worker)
            if error.code == "cancelled" and (ending := self.replies(job).ending):
                text = f"{ending} The call is cancelled. What the skill has done so far is not undone."
                return Outcome(job, "cancelled", text_result(text, is_error=True), text)
            return Outcome.failure(job, self.for_user(error))

    async def _read(self, job: Job, wait: float) -> Outcome:
        calls = await self._access.calls()
        exchange = await calls.follow(frames.MODE_COLLECT, job.skill, job.key, wait, on_question=_stop_at)
        try:
            value = await self._collect(exchange)
        except _Asked as asked:
            return Outcome.asking(job, asked.question)
        except PosthouseError as error:
            if error.code == "invalid_result":
                return Outcome.failure(job, error)
            if error.code != "too_large" or exchange.error:
                raise
            text = f"the skill has run, but its result has more than {self._result_bytes >> 20} MiB"
            return Outcome.failure(job, PosthouseError(text, "too_large"))
        finally:
            exchange.end()
        return Outcome(job, "completed", (await self._catalogue.tool_of(job.skill)).result(value))

    async def _collect(self, exchange: Exchange) -> Value:
        return await Reader(exchange, self._result_bytes).whole()

    async def cancel(self, job: Job) -> Outcome:
        """A job that has ended stays as it is."""
        await (await self._handle(job)).cancel(RELAY_SECONDS)
        return await self._poll(job, 0)

    async def _handle(self, job: Job) -> CallHandle:
        return CallHandle(await self._access.calls(), job.skill, job.key)
