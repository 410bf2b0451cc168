"""An assistant's calls. The relay stores them and a handle names one in full, so this process stores nothing."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
import secrets
import time
from dataclasses import dataclass
from typing import Literal

import anyio

from ..._backend import frames
from ..._calls.calls import CallOptions
from ..._calls.payload import Reader, Value
from ...errors import PosthouseError, TransportError
from ...handle import CallHandle
from .._toolkit.skill_tools import error_text, result_text
from .access import RELAY_SECONDS, AgentAccess
from .catalogue import Catalogue
from .definitions import Json, shorten, text_result

# The largest result that is read into memory, and the time for reading a stored one.
RESULT_BYTES = 16 << 20
READ_SECONDS = 30.0
PROGRESS_CHARACTERS = 500
# Clients end a server that still runs 2 s after its input was closed.
ABANDON_SECONDS = 1.5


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
    status: Literal["working", "completed", "failed", "cancelled"]
    result: Json
    message: str = ""

    @classmethod
    def working(cls, job: Job, message: str) -> Outcome:
        text = f"{message}\nDo not repeat the call. Get its result from posthouse_result with the handle {job.handle}"
        result = text_result(text) | {"structuredContent": {"handle": job.handle, "text": text}}
        return cls(job, "working", result, message)

    @classmethod
    def failure(cls, job: Job, error: PosthouseError) -> Outcome:
        text = error_text(error)
        result = text_result(text, is_error=True)
        is_cancelled = error.code == "cancelled"
        return cls(job, "cancelled" if is_cancelled else "failed", result, text[:PROGRESS_CHARACTERS])


class Jobs:
    def __init__(self, access: AgentAccess, catalogue: Catalogue, timeout: float) -> None:
        self._access = access
        self._catalogue = catalogue
        self._timeout = timeout

    async def start(self, skill: str, request: Value, wait: float) -> Outcome:
        """Every answer but a final one has the handle. If the client withdraws its request, the call is cancelled."""
        job = Job.new(skill)
        try:
            await self._submit(job, request)
            with contextlib.suppress(PosthouseError, ValueError):
                if wait:
                    return await self._poll(job, wait)
            return Outcome.working(job, "The call was started.")
        except asyncio.CancelledError:
            with anyio.move_on_after(ABANDON_SECONDS, shield=True), contextlib.suppress(PosthouseError):
                await (await self._handle(job)).cancel()
            raise

    async def _submit(self, job: Job, request: Value) -> None:
        calls = await self._access.calls()
        try:
            await calls.submit(job.skill, request, CallOptions(self._timeout, job.key, RELAY_SECONDS))
        except TransportError as error:
            text = f"the relay has not confirmed the call. Before you repeat it, ask posthouse_result for {job.handle} "
            raise TransportError(text + "as the handle", error.code)._of_call(error.call_id) from error

    async def follow(self, job: Job, wait: float) -> Outcome:
        """An outage of the relay is no error here: a client would stop polling, and a model would repeat the call."""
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
            return Outcome.failure(job, error)

    async def _read(self, job: Job, wait: float) -> Outcome:
        exchange = await (await self._access.calls()).follow(frames.MODE_COLLECT, job.skill, job.key, wait)
        try:
            value = await Reader(exchange, RESULT_BYTES).whole()
        except PosthouseError as error:
            if error.code == "invalid_result":
                return Outcome.failure(job, error)
            if error.code != "too_large" or exchange.error:
                raise
            text = f"the skill has run, but its result has more than {RESULT_BYTES >> 20} MiB"
            return Outcome.failure(job, PosthouseError(text, "too_large"))
        finally:
            exchange.end()
        return Outcome(job, "completed", (await self._catalogue.tool_of(job.skill)).result(value))

    async def cancel(self, job: Job) -> Outcome:
        """A job that has ended stays as it is."""
        await (await self._handle(job)).cancel(RELAY_SECONDS)
        return await self._poll(job, 0)

    async def _handle(self, job: Job) -> CallHandle:
        return CallHandle(await self._access.calls(), job.skill, job.key)
