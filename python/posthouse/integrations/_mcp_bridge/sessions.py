"""A client's session, for the revisions of MCP that begin with ``initialize``. It moves when its replica is gone."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import logging
import secrets
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine

from ...errors import CallError, PosthouseError, TransportError
from .._bridge.client import Errand
from .._bridge.link import Link, Replica
from .._bridge.wire import Json, ReplicaLost, SessionLost
from . import messages

logger = logging.getLogger("posthouse")

# Seconds between two attempts to restore a session or a subscription.
RESTORE_PAUSE_SECONDS = 0.5


@dataclasses.dataclass(eq=False)
class Place:
    """Where a request goes: to any replica, to one, or to a session at one."""

    replica: Replica | None = None
    # The members that the request's body has besides the request.
    members: Json = dataclasses.field(default_factory=dict)
    is_lost: bool = False


class Sessions:
    """Opens the session, reads its messages, and opens it again elsewhere with the client's settings."""

    def __init__(
        self,
        link: Link,
        greeting: Json,
        deliver: Callable[[Json, Place], Awaitable[None]],
        spawn: Callable[[Coroutine[object, object, None]], asyncio.Task[None]],
    ) -> None:
        # The server's last response to the greeting.
        self.welcome: Json = {}
        self.current = Place(is_lost=True)
        self._link = link
        self._greeting = greeting
        self._deliver = deliver
        self._spawn = spawn
        self._opening = asyncio.Lock()
        self._readers: set[asyncio.Task[None]] = set()
        self._log_level: Json | None = None
        # The client's `resources/subscribe` requests, by URI.
        self._subscribed: dict[str, Json] = {}

    def close(self) -> None:
        for reader in self._readers:
            reader.cancel()

    def note_success(self, request: Json) -> None:
        uri = str(messages.member(request, "params").get("uri"))
        if request["method"] == "logging/setLevel":
            self._log_level = request
        elif request["method"] == "resources/subscribe":
            self._subscribed[uri] = request
        elif request["method"] == "resources/unsubscribe":
            self._subscribed.pop(uri, None)

    async def place(self, timeout: float | None) -> Place:
        """The open session. If the server refuses the first greeting, ``welcome`` has its error."""
        try:
            async with asyncio.timeout(timeout), self._opening:
                while self.current.is_lost:
                    try:
                        await self._open()
                    except ReplicaLost:
                        await asyncio.sleep(RESTORE_PAUSE_SECONDS)
        except TimeoutError:
            await self._link.check_served()
            text = f"no worker of {self._link.skill} has opened an MCP session in time"
            raise TransportError(text, "timeout") from None
        return self.current

    async def _open(self) -> None:
        if self.current.replica and self.current.replica.keeps_state:
            raise SessionLost(self._link.skill)
        place = Place(members={"initialize": messages.sessionless_greeting(self._greeting)})
        welcomed: asyncio.Future[Json] = asyncio.get_running_loop().create_future()
        reader = self._spawn(self._read(place, welcomed))
        self._readers.add(reader)
        reader.add_done_callback(self._readers.discard)
        try:
            welcome = await welcomed
            if self.welcome:
                await self._restore(place, welcome)
        except BaseException:
            reader.cancel()
            raise
        if self.welcome:
            self._spawn(self._announce_changes(place))
        self.welcome = welcome
        self.current = place

    async def _restore(self, place: Place, welcome: Json) -> None:
        if "error" in welcome:
            text = f"the MCP server {self._link.skill} refuses a new session: {welcome['error'].get('message')}"
            raise CallError(text, "call_failed")
        for request in filter(None, [self._log_level, *self._subscribed.values()]):
            body = {**place.members, "request": request}
            async for part in Errand(self._link, None).ask(body, place.replica, is_control=True):
                if "error" in part:
                    logger.warning("the MCP server %s refuses a repeated %s", self._link.skill, request["method"])
        logger.warning("the MCP session with %s has lost its worker, and was initialized again", self._link.skill)

    async def _announce_changes(self, place: Place) -> None:
        capabilities = messages.member(self.welcome, "result", "capabilities")
        lists = [name for name in messages.LISTS if messages.member(capabilities, name).get("listChanged")]
        for change in messages.change_notifications(lists, list(self._subscribed)):
            await self._deliver(change, place)

    async def _read(self, place: Place, welcomed: asyncio.Future[Json]) -> None:
        failure: Exception = CallError(f"the skill {self._link.skill} is no MCP server", "invalid_result")
        try:
            async with contextlib.aclosing(self._messages(place)) as parts:
                async for part in parts:
                    if not messages.is_response(part):
                        await self._deliver(part, place)
                    elif not welcomed.done():
                        welcomed.set_result(part)
        except Exception as error:
            failure = error
        if not welcomed.done():
            welcomed.set_exception(failure)
        elif place.replica:
            place.is_lost = True
            # A client that only listens sends no request that would restore its session.
            await asyncio.sleep(RESTORE_PAUSE_SECONDS)
            try:
                await self.place(None)
            except (PosthouseError, ValueError) as error:
                logger.warning("the MCP session with %s cannot be restored: %s", self._link.skill, error)

    async def _messages(self, place: Place) -> AsyncGenerator[Json, None]:
        name = secrets.token_hex(16)
        errand = Errand(self._link, None)
        body = {"request": self._greeting, "initialize": None, "session": name}
        async with contextlib.aclosing(errand.subscribe(body)) as parts:
            async for part in parts:
                if errand.replica and "result" in part:
                    place.replica = errand.replica
                    place.members["session"] = name
                yield part if errand.replica else messages.sessionless_welcome(part)
