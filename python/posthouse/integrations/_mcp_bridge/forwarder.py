"""The client's end of the MCP bridge: it turns a client's messages into calls, each for the right replica."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import logging
from collections.abc import Awaitable, Callable, Coroutine

from ...errors import CallError, PosthouseError
from .._bridge.client import Errand
from .._bridge.link import Link, Lookup, Replica
from .._bridge.tables import Recent
from .._bridge.wire import Json, OutcomeUnknown, ReplicaLost
from . import messages
from .sessions import RESTORE_PAUSE_SECONDS, Place, Sessions

logger = logging.getLogger("posthouse")

# The notifications that only tell a client to fetch something again.
_RESTORABLE = {"resourceSubscriptions", *(f"{name}ListChanged" for name in messages.LISTS)}


class Forwarder:
    """One client's connection. Every request gets one response, unless the client cancels it."""

    def __init__(
        self,
        link: Link,
        timeout: float | None,
        to_client: Callable[[Json], Awaitable[None]],
        members: Json | None = None,
        failure: Callable[[Json, Exception], Json] = messages.failure,
    ) -> None:
        self._failure = failure
        # The body of each request also has these members.
        self._members = members or {}
        self._link = link
        self._timeout = timeout
        self._to_client = to_client
        self._tasks: set[asyncio.Task[None]] = set()
        # By the client's ids.
        self._requests: dict[object, asyncio.Task[None]] = {}
        self._sessions: Sessions | None = None
        # The places of the open subscriptions.
        self._listening: list[Place] = []
        # The places of tasks and questions.
        self._homes: Recent[Place] = Recent()
        # Two sessions can use one id, so the server's requests get numbers of their own. These map both ways.
        self._asked: Recent[tuple[Place, object]] = Recent()
        self._asked_numbers: Recent[int] = Recent()
        self._numbers = itertools.count(1)
        # The client's last notification, which its later messages must not overtake.
        self._notifying: asyncio.Task[None] | None = None
        # A notification or a response travels beside this request, which is all that a worker of 0.2.0 reads.
        self._carrier = messages.own_request("ping")

    def spawn(self, work: Coroutine[object, object, None]) -> asyncio.Task[None]:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks)

    def receive(self, message: Json) -> None:
        if messages.is_request(message):
            self._requests[message["id"]] = self.spawn(self.answer(message, self._notifying))
        elif messages.is_response(message):
            if asked := self._asked.get(str(message.get("id"))):
                place, server_id = asked
                self.spawn(self._tell({**message, "id": server_id}, place, self._notifying))
        elif message["method"] == messages.CANCELLED:
            cancelled = messages.member(message, "params").get("requestId")
            if isinstance(cancelled, int | str) and (task := self._requests.pop(cancelled, None)):
                task.cancel()
        # The worker completes the handshake itself.
        elif message["method"] != messages.INITIALIZED:
            place = self._sessions.current if self._sessions else Place()
            self._notifying = self.spawn(self._tell(message, place, self._notifying))

    async def _tell(self, message: Json, place: Place, after: asyncio.Task[None] | None) -> None:
        if after:
            await asyncio.wait([after])
        body = {"initialize": None, **place.members, "request": self._carrier, "message": message}
        try:
            async for _ in Errand(self._link, self._timeout).ask(body, place.replica, is_control=True):
                pass
        except (PosthouseError, ValueError) as error:
            what = message.get("method", "a response")
            logger.warning("cannot deliver %s to the MCP server %s: %s", what, self._link.skill, error)

    async def _deliver(self, message: Json, place: Place) -> None:
        session = place.members.get("session")
        if messages.is_request(message):
            number = next(self._numbers)
            self._asked.put(str(number), (place, message["id"]))
            self._asked_numbers.put(f"{session} {message['id']}", number)
            message = {**message, "id": number}
        elif session and message.get("method") == messages.CANCELLED:
            params = messages.member(message, "params")
            if not (known := self._asked_numbers.get(f"{session} {params.get('requestId')}")):
                return
            message = {**message, "params": {**params, "requestId": known}}
        await self._to_client(message)

    async def answer(self, request: Json, after: asyncio.Task[None] | None = None) -> None:
        """Sends the client a request's messages, and returns when the request's last call has ended."""
        errand = Errand(self._link, self._timeout)
        try:
            if after and not after.done():
                await asyncio.wait([after], timeout=errand.seconds_left)
            if messages.is_modern(request):
                self._carrier = messages.own_request("server/discover", request)
            if request["method"] == "initialize":
                await self._initialize(request)
            elif request["method"] == messages.LISTEN:
                await self._listen(request, errand)
            else:
                await self._ask(request, errand)
        except Exception as error:
            if errand.losses and request["method"] != messages.LISTEN and not isinstance(error, OutcomeUnknown):
                error = OutcomeUnknown(f"an attempt was lost, and then: {error}")._of_call(errand.call_id)
            await self._to_client(self._failure(request, error))
        finally:
            if self._requests.get(request["id"]) is asyncio.current_task():
                del self._requests[request["id"]]

    async def _initialize(self, request: Json) -> None:
        if messages.is_modern(request):
            text = "this revision of MCP has no method initialize"
            return await self._to_client(messages.error(request, messages.METHOD_NOT_FOUND, text))
        if self._sessions:
            self._sessions.close()
        self._carrier = messages.own_request("ping")
        sessions = self._sessions = Sessions(self._link, request, self._deliver, self.spawn)
        try:
            await sessions.place(self._timeout)
        finally:
            if "result" not in sessions.welcome:
                self._sessions = None
        await self._to_client(sessions.welcome)

    def _home_of(self, request: Json) -> Place | None:
        needed = messages.needed_states(request)
        if needed:
            return self._homes.get(needed[0])
        # A subscription hears only of the changes that are made at its own replica.
        return next((place for place in self._listening if place.replica and not place.is_lost), None)

    def _lookup(self, request: Json) -> Lookup | None:
        needed = messages.needed_states(request)
        return Lookup(needed[0], {"initialize": None, "request": self._carrier}) if needed else None

    async def _ask(self, request: Json, errand: Errand) -> None:
        home = self._home_of(request)
        progress = _Progress()
        while not errand.is_answered:
            sessions = None if messages.is_modern(request) else self._sessions
            place = home or (await sessions.place(errand.seconds_left) if sessions else Place())
            try:
                await self._ask_at(place, request, errand, progress)
            except ReplicaLost:
                # Another replica can continue a task or a question if the servers share a store or a key.
                place.is_lost = True
                home = None

    async def _ask_at(self, place: Place, request: Json, errand: Errand, progress: _Progress) -> None:
        body = {"initialize": None, **self._members, **place.members, "request": request}
        is_control = request["method"] in messages.CONTROL
        home = place.replica or self._lookup(request)
        parts = errand.ask(body, home, is_control=is_control, may_move=not self._listening and not is_control)
        async with contextlib.aclosing(parts):
            async for part in parts:
                if part == messages.UNKNOWN_SESSION and place.replica:
                    raise ReplicaLost(self._link.skill)
                if "result" in part:
                    self._note_success(request, part, place if place.replica else Place(errand.replica, place.members))
                if progress.is_news(part, errand.losses):
                    await self._deliver(part, place)
                errand.is_answered |= messages.is_response(part)
        if not errand.is_answered:
            raise self._no_response()

    def _no_response(self) -> CallError:
        return CallError(f"the skill {self._link.skill} has sent no MCP response", "invalid_result")

    def _note_success(self, request: Json, response: Json, place: Place) -> None:
        for name in messages.needed_states(request) + messages.created_states(response):
            self._homes.put(name, place)
        if self._sessions:
            self._sessions.note_success(request)

    async def _listen(self, request: Json, errand: Errand) -> None:
        """Subscribes again at another replica, if the client can be told what it may have missed."""
        home: Replica | Lookup | None = (self._home_of(request) or Place()).replica or self._lookup(request)
        agreed: Json | None = None
        while True:
            place = Place()
            self._listening.append(place)
            try:
                parts = errand.subscribe({"request": request, "initialize": None}, home)
                async with contextlib.aclosing(parts):
                    async for part in parts:
                        place.replica = errand.replica
                        is_agreement = part.get("method") == "notifications/subscriptions/acknowledged"
                        for message in _changes(agreed, part) if agreed and is_agreement else [part]:
                            await self._to_client(message)
                        agreed = part if is_agreement else agreed
                        errand.is_answered |= messages.is_response(part)
                if not errand.is_answered:
                    raise self._no_response()
                return
            except ReplicaLost:
                if _filter_of(agreed).keys() - _RESTORABLE:
                    raise
            finally:
                self._listening.remove(place)
            await asyncio.sleep(RESTORE_PAUSE_SECONDS)
            errand = Errand(self._link, self._timeout)
            home = None


def _filter_of(agreement: Json | None) -> Json:
    return {name: one for name, one in messages.member(agreement, "params", "notifications").items() if one}


def _changes(before: Json, agreement: Json) -> list[Json]:
    """What a client gets in place of a second acknowledgement."""
    wanted = _filter_of(agreement)
    if wanted != _filter_of(before):
        raise CallError("the subscription's worker has stopped, and the next offers other notifications", "call_lost")
    lists = [name for name in messages.LISTS if f"{name}ListChanged" in wanted]
    meta = messages.member(agreement, "params", "_meta")
    return messages.change_notifications(lists, wanted.get("resourceSubscriptions", []), _meta=meta)


class _Progress:
    """MCP requires progress to rise, but a repeated request starts over."""

    def __init__(self) -> None:
        self._highest = float("-inf")

    def is_news(self, message: Json, losses: int) -> bool:
        value = messages.member(message, "params").get("progress")
        if message.get("method") != messages.PROGRESS or not isinstance(value, int | float):
            return True
        is_higher = value > self._highest
        self._highest = max(value, self._highest)
        return is_higher or not losses
