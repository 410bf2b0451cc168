"""The response stream of a request before revision 2026-07-28, with the forms that it carries.

Up to revision 2025-11-25, a tool waits ``--wait`` seconds for the user's answer to a form, and then returns the
handle. A later answer still counts. If an answer does not fit and reaches another replica, the tool waits out that
time, and ``posthouse_result`` shows the form again without the reason. ``tasks/result`` renews its form every 5
minutes. In revision 2026-07-28, ``tasks/update`` refuses such an answer with an error. If the relay stays down for
20 s after an answer, the user may be asked again."""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import time

from ..._assistant.definitions import Json
from ..._assistant.elicitation import Client
from ..._assistant.jobs import Job, Outcome
from ..context import Gateway
from ..streamable_http import Event
from .ids import FormId, Position
from .jobs import RequestJobs

# Seconds between two looks at a call whose form is open.
POLL_SECONDS = 0.5
# `tasks/result` cannot return a handle, so it sends its form anew after so many seconds.
TASK_FORM_SECONDS = 300.0
# The official clients try twice to resume a stream. With their own pauses, they give up after 2 or 2.5 s.
RETRY_MILLISECONDS = 2_000


class Stream:
    """The messages before a request's response.

    Attributes:
        form: The form that the client has been sent and has not replied to, as far as this replica knows.
        outgoing: The events to send. None follows the last one.
    """

    def __init__(self, gateway: Gateway, jobs: RequestJobs, request: Json, form: FormId | None) -> None:
        self.jobs = jobs
        self.request_id: int | str = request["id"]
        self.is_task: bool = request["method"] == "tasks/result"
        self.form = form
        self.outgoing: asyncio.Queue[Event | None] = asyncio.Queue()
        self._gateway = gateway
        self._has_reply = asyncio.Event()
        self._reply_is_error = False

    def event(self, job: Job, message: Json | None) -> Event:
        position = Position(self.request_id, self.is_task, job, self.form)
        return Event(message and {"jsonrpc": "2.0", **message}, position.new_event_id(), RETRY_MILLISECONDS)

    def note_reply(self, is_error: bool) -> None:
        self._reply_is_error = is_error
        self._has_reply.set()

    async def ask(self, outcome: Outcome, key: str, request: Json) -> None:
        """Returns when the job is to be read again. Raises ``ValueError`` if the model is to get the handle."""
        job = outcome.job
        self.jobs.note_wait(job)
        if not (self.form and self.form.key == key):
            self.form = FormId(job, key, secrets.token_hex(4))
            self.outgoing.put_nowait(self.event(job, {"id": str(self.form), **request}))
        has_reply = await self._wait_for_reply(outcome)
        if self._reply_is_error or not (has_reply or self.is_task):
            raise ValueError("the client has not answered the skill's question")
        withdrawal = {"method": "notifications/cancelled", "params": {"requestId": str(self.form)}}
        self.form = None
        self._has_reply.clear()
        if not has_reply:
            self.outgoing.put_nowait(self.event(job, withdrawal))

    async def _wait_for_reply(self, outcome: Outcome) -> bool:
        """The wait is bounded, because an answer that another replica has refused leaves no trace at the relay."""
        end = time.monotonic() + (TASK_FORM_SECONDS if self.is_task else self._gateway.options.wait_seconds)
        while time.monotonic() < end and (self.is_task or not self._gateway.draining.is_set()):
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(POLL_SECONDS):
                    return await self._has_reply.wait()
            if not (outcome.question and await self.jobs.still_asks(outcome.job, outcome.question)):
                return True
        return False


class StreamClient(Client):
    def __init__(self, stream: Stream, context: object) -> None:
        super().__init__(stream.jobs, context)
        self._stream = stream

    async def ask(self, outcome: Outcome, meta: Json | None = None) -> None:
        for key, request in self.input_requests(outcome).items():
            if meta:
                request["params"]["_meta"] = meta
            await self._stream.ask(outcome, key, request)
