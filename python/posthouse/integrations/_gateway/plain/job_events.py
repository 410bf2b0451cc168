"""A job as server-sent events. An event's id says all that any replica requires to go on after that event.

- ``job`` comes first, and has the job's status.
- ``part`` has one part as JSON, in which bytes are a file.
- ``question`` has ``id``, ``text``, ``value`` and ``schema``.
- ``restart`` says that another attempt has replaced the parts so far.
- ``done`` ends the stream. So does ``failed``, which has the problem.

A stream has a comment every 15 seconds. Any replica resumes a stream, and no event is lost or repeated. Send an
``Idempotency-Key`` too, so that the request can be repeated if the connection breaks before the first event."""

from __future__ import annotations

import hashlib
import re
from collections.abc import AsyncGenerator
from typing import NamedTuple

from starlette.requests import Request

from ...._backend import frames
from ...._calls.payload import END
from ...._calls.port import Exchange
from ....errors import PosthouseError
from ....handle import CallStatus
from ....question import Part, Question
from .. import unread
from ..events import EventStream, event
from ..problems import Problem
from .call_request import bad_request
from .jobs import FAILED_STATES, JOB_ID, Job, question_json
from .results import ResultReader, dump, part_json
from .visit import CALL_ID

_ENDED = "end"


class Position(NamedTuple):
    job: str
    # The cursor is that of the last part, or empty at the result's beginning.
    cursor: str = ""
    # The mark is empty, the digest of a question that has followed that part, or `end`.
    mark: str = ""

    @classmethod
    def read(cls, request: Request) -> Position | None:
        if not (text := request.headers.get("last-event-id", "").strip()):
            return None
        # The closing `~` exposes an id that a broken connection has cut short.
        if not (parts := re.fullmatch(rf"({JOB_ID})~([\w.:=+/-]{{0,512}})~(\w{{0,16}})~", text, re.ASCII)):
            raise bad_request("Last-Event-ID is not the id of an event of this gateway")
        return cls(*parts.groups())

    @property
    def text(self) -> str:
        return f"{self.job}~{self.cursor}~{self.mark}~"


class JobEvents:
    """One response. A stream that ends without ``done`` or ``failed`` tells its client to resume."""

    def __init__(self, job: Job) -> None:
        self._job = job
        self._visit = job.visit
        given = Position.read(job.visit.request)
        if given and given.job != job.id:
            raise bad_request("Last-Event-ID belongs to another job")
        self._is_resumed = given is not None
        self._position = given or Position(job.id)

    async def respond(self) -> None:
        """``GET /skills/{tenant}/{skill}/jobs/{job}/events``: The events, from the beginning or after
        ``Last-Event-ID``. After the last event, the status is 204."""
        visit = self._visit
        if self._position.mark == _ENDED:
            await self._job.status()
            # This status stops a browser's EventSource from reconnecting.
            return await visit.respond(204)
        with await self._follow() as exchange:
            status = await self._job.status()
            if exchange.error and exchange.error.code == "bad_request":
                raise bad_request("Last-Event-ID is not the id of an event of this job")
            headers = {"Location": self._job.url, CALL_ID: status.id}
            starts_work = visit.request.method == "POST"
            stream = EventStream(self._events(exchange, status), visit.gateway.draining, headers, starts_work)
            await stream(visit.request.scope, visit.request.receive, visit.send)

    async def _follow(self) -> Exchange:
        visit = self._visit
        return await visit.agent._calls.follow(
            frames.MODE_EVENTS, visit.skill, self._job.id, None, self._position.cursor
        )

    def _event(self, name: str, data: bytes, cursor: str = "", mark: str = "") -> bytes:
        self._position = Position(self._job.id, cursor, mark)
        return event(data, name, self._position.text)

    async def _events(self, exchange: Exchange, status: CallStatus) -> AsyncGenerator[bytes, None]:
        if not self._is_resumed:
            yield self._event("job", dump(self._job.document(status)))
        try:
            with self._visit.reader(exchange, has_events=True) as reader:
                while self._position.mark != _ENDED:
                    yield await self._next(reader)
                    reader.release()
        except Problem as problem:
            yield self._failure(problem)
        except PosthouseError as error:
            if ending := await self._ending(error):
                yield ending

    async def _next(self, reader: ResultReader) -> bytes:
        while (found := await reader.next()) is not END:
            if isinstance(found, Part):
                return self._event("part", part_json(found.value), found.cursor)
            if not isinstance(found, Question):
                return self._event("restart", b"{}")
            # A reader gets the open question again whenever it resumes.
            if (mark := hashlib.sha256(found.id.encode()).hexdigest()[:16]) != self._position.mark:
                return self._event("question", dump(question_json(found)), self._position.cursor, mark)
        return self._event("done", b"{}", mark=_ENDED)

    async def _ending(self, error: PosthouseError) -> bytes | None:
        """The last event after an error, or None if only this read has failed."""
        if error.code == unread.CODE:
            return None
        if error.code in ("stream_diverged", "bad_request") and self._position.cursor:
            # The relay no longer has the parts before the cursor, as after a restore.
            return self._event("restart", b"{}")
        problem = Problem.of(error)
        try:
            if error.code == "damaged" or (await self._job.status()).state in FAILED_STATES:
                return self._failure(problem)
        except Problem as missing:
            return self._failure(missing)
        except PosthouseError:
            pass
        return None

    def _failure(self, problem: Problem) -> bytes:
        return self._event("failed", dump(problem.document()), mark=_ENDED)
