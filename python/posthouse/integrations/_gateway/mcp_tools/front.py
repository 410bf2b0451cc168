"""The route ``/mcp``, at which each offered skill is a tool.

``/mcp`` speaks the revisions 2024-11-05 to 2026-07-28 over Streamable HTTP, without batches. Names, schemas, files,
forms, handles and tasks are those of ``posthouse-mcp``. It has no resources, prompts, sampling or roots. Keep
``--wait`` below the client's timeout for tools. A request with a ``progressToken`` gets the skill's progress twice a
second.

Up to revision 2025-11-25, a call goes on if its connection drops or its replica is killed, and a GET with
``Last-Event-ID`` resumes at any replica. ``notifications/cancelled`` cancels the call, but with more than 126 skills
only at the replica that has the request. A request that reuses an id within its session starts a new call, and the
notification names the first one.

In revision 2026-07-28, a dropped connection cancels the call unless the client has its handle, and
``notifications/cancelled`` has no effect. If the replica is killed, the call goes on, and a handle that was not
returned yet is lost.

In every revision, ``posthouse_cancel`` and ``tasks/cancel`` work at any replica. During a drain, a tool returns its
handle after 2 s.

For OpenAI's Responses API, add
``{"type": "mcp", "server_label": "posthouse", "server_url": URL, "authorization": TOKEN}`` to ``tools``. In a chat
product, enter the URL as a custom connector. If the product signs its users in with OAuth, register it as a client
at the issuer of ``--oidc-issuer``."""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import weakref
from collections.abc import AsyncIterator
from typing import Any

from mcp.server.connection import Connection
from mcp.shared import inbound
from mcp_types import CLIENT_CAPABILITIES_META_KEY, HEADER_MISMATCH
from starlette.requests import Request
from starlette.routing import BaseRoute, Route
from starlette.types import Receive, Scope, Send

from ....errors import PosthouseError
from ..._assistant.access import RELAY_SECONDS
from ..._assistant.definitions import Json
from ..._assistant.elicitation import declares_forms
from ..._assistant.jobs import Job
from ..._assistant.tasks import CORE_REVISION
from ..._assistant.tools import RESULT
from ..._mcp_bridge.messages import member
from ..context import Gateway
from ..streamable_http import Event, Events, Exchange, Refusal
from ..user_agent import UserAgent
from .catalogue import OfferedCatalogue
from .ids import FormId, Position, SessionId
from .jobs import RequestJobs
from .progress import send_progress
from .server import ToolServer
from .stream import Stream

# MCP assumes this revision for a request that names none.
DEFAULT_REVISION = "2025-03-26"
# A cancellation names no skill. One user's cancellations ask so many skills at once for their jobs.
PARALLEL_CANCELLATIONS = 8
# A reply waits so long for the relay. Clients give up on a request after 30 s.
REPLY_SECONDS = 20.0


class _Presence:
    """One user's open requests at this replica."""

    def __init__(self) -> None:
        self.streams: set[Stream] = set()
        self.cancellations = asyncio.Semaphore(PARALLEL_CANCELLATIONS)


class _ToolExchange(Exchange):
    def __init__(
        self, request: Request, gateway: Gateway, agent: UserAgent, catalogue: OfferedCatalogue, presence: _Presence
    ) -> None:
        super().__init__(request)
        self._gateway = gateway
        self._agent = agent
        self._catalogue = catalogue
        self._presence = presence
        self._jobs = RequestJobs(gateway, agent, catalogue, cancels_at_disconnect=self.is_modern)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        with contextlib.closing(self._jobs):
            await super().__call__(scope, receive, send)

    def _session(self) -> SessionId | None:
        return SessionId.parse(self.session_id) if self.session_id else None

    def ask(self, request: Json) -> Events:
        # The SDK compares this header only with the names of tools, prompts and resources. Its client may omit it here.
        name = self.headers.get(inbound.MCP_NAME_HEADER)
        is_about_task = self.is_modern and request["method"].startswith("tasks/")
        if is_about_task and name and inbound.decode_header_value(name) != member(request, "params").get("taskId"):
            raise Refusal(400, "the header Mcp-Name does not match the body's taskId", HEADER_MISMATCH)
        if session := self._session():
            self._jobs.key = session.key_of(request["id"])
        return self._answer(request, None)

    def listen(self, last_event_id: str | None) -> Events:
        if not last_event_id:
            raise Refusal(405, "this endpoint sends messages only in response to a POST")
        position = Position.parse(last_event_id)
        handle = position.job.handle
        request: Json = {"method": "tools/call", "params": {"name": RESULT, "arguments": {"handle": handle}}}
        if position.is_task:
            request = {"method": "tasks/result", "params": {"taskId": handle}}
        return self._answer(request | {"id": position.request_id}, position.form)

    def _connection(self, request: Json) -> Connection:
        if session := self._session():
            return Connection.from_envelope(session.revision, None, {"elicitation": {}} if session.has_forms else {})
        capabilities = member(request, "params", "_meta", CLIENT_CAPABILITIES_META_KEY) if self.is_modern else {}
        return Connection.from_envelope(self.revision or DEFAULT_REVISION, None, capabilities)

    async def _respond_to(self, request: Json, stream: Stream) -> Json:
        server = ToolServer(self._catalogue, stream, self._gateway.options.wait_seconds, self.headers)
        connection = self._connection(request)
        with contextlib.ExitStack() as stack:
            if isinstance(token := member(request, "params", "_meta").get("progressToken"), int | str):
                stack.callback(asyncio.create_task(send_progress(stream, token)).cancel)
            response = await server.respond(request, connection)
        if request["method"] == "initialize" and "result" in response:
            has_forms = declares_forms(connection.client_capabilities)
            self.session_id = str(SessionId.new(connection.protocol_version, has_forms))
        return response

    async def _answer(self, request: Json, form: FormId | None) -> Events:
        stream = Stream(self._gateway, self._jobs, request, form)
        work = asyncio.create_task(self._respond_to(request, stream))
        work.add_done_callback(lambda _: stream.outgoing.put_nowait(None))
        if not self.session_id:
            try:
                while event := await stream.outgoing.get():
                    # Only a session's stream can be resumed, so these events have no id.
                    yield Event(event.message)
                yield Event(work.result())
            finally:
                work.cancel()
                await asyncio.wait([work])
            return
        either: list[asyncio.Future[Any]] = [work, self._jobs.awaited]
        self._presence.streams.add(stream)
        try:
            await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
            # A tool returns its handle at a drain, so only the wait for a task has to move.
            self.ends_at = self._gateway.draining if stream.is_task and not work.done() else None
            if stream.outgoing.empty() and not work.done():
                # An earlier revision has no event without a message, so a ping carries the id to resume at.
                ping = {"id": secrets.token_hex(8), "method": "ping"} if self.revision < CORE_REVISION else None
                yield stream.event(self._jobs.awaited.result(), ping)
            while event := await stream.outgoing.get():
                yield event
            yield Event(work.result())
        finally:
            self._presence.streams.discard(stream)
            try:
                # A disconnect is no cancellation, so it does not interrupt a submission.
                await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
            finally:
                work.cancel()
            await asyncio.wait([work])

    async def tell(self, message: Json) -> None:
        """A message that has no effect is accepted too, as an HTTP error would end the client's session."""
        if not (session := self._session()):
            return
        if message.get("method") == "notifications/cancelled":
            with contextlib.suppress(PosthouseError, TimeoutError):
                async with asyncio.timeout(RELAY_SECONDS):
                    await self._withdraw(session.key_of(member(message, "params").get("requestId")))
        elif form := FormId.parse(message.get("id")):
            await self._deliver(form, message.get("result"), session.revision)

    async def _deliver(self, form: FormId, reply: Json | None, revision: str) -> None:
        replies = self._jobs.replies(form.job)
        asking = [one for one in self._presence.streams if one.form == form]
        if reply is not None and await self._gateway.offer.admits(form.job.skill):
            await self._jobs.reply(form.job, {form.key: reply}, revision)
            await replies.flush(REPLY_SECONDS)
        for stream in asking:
            stream.jobs.adopt(form.job, replies)
            if stream.form == form:
                stream.note_reply(is_error=reply is None)

    async def _withdraw(self, key: str) -> None:
        here = [one.jobs.awaited for one in self._presence.streams if one.jobs.key == key]
        skills = [one.result().skill for one in here if one.done()]
        skills = skills or [one.name for one in await self._catalogue.listed() or ()]
        pending = iter(skills)

        async def cancel_next() -> None:
            async with self._presence.cancellations:
                for skill in pending:
                    await self._cancel(Job(skill, key))

        await asyncio.gather(*(cancel_next() for _ in skills[:PARALLEL_CANCELLATIONS]))

    async def _cancel(self, job: Job) -> None:
        with contextlib.suppress(PosthouseError):
            await self._agent.handle(job.skill, job.key).cancel(RELAY_SECONDS)


@contextlib.asynccontextmanager
async def routes(gateway: Gateway) -> AsyncIterator[list[BaseRoute]]:
    catalogue = OfferedCatalogue(gateway)
    presences: weakref.WeakValueDictionary[str, _Presence] = weakref.WeakValueDictionary()

    async def endpoint(request: Request) -> Exchange:
        agent = gateway.agent_for(request.scope)
        return _ToolExchange(request, gateway, agent, catalogue, presences.setdefault(agent.user, _Presence()))

    yield [Route(path, endpoint, methods=["GET", "POST", "DELETE"]) for path in ("/mcp", "/mcp/")]
