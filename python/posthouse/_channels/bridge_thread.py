"""The thread behind all bridges that read one channel."""

from __future__ import annotations

import logging
import threading
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

from .._backend import library
from ..channel import Channel
from ..envelope import Envelope, Protocol
from ..errors import PosthouseError
from ..skytale.manager import SkytaleChannelManager
from .inbox_state import Reader
from .message import Message, as_envelope

logger = logging.getLogger("posthouse.bridge")

# Seconds before the first message is read: bridges that are set up together all get what already waits.
START_SECONDS = 0.1
# Seconds between tries after a failure that may pass: the first pause, and the longest.
FIRST_PAUSE = 0.25
LONGEST_PAUSE = 10.0
# Codes after which nothing more can be sent to a channel, or read from it.
ENDINGS = {
    "agent_cloned", "channel_closed", "channel_taken", "closed", "commit_void", "group_replaced", "log_rewound",
    "not_found", "not_member", "state_outdated",
}  # fmt: skip

# Guards `_threads`, and the routes of each thread.
_changed = threading.Condition()
_threads: dict[Channel, BridgeThread] = {}


@dataclass(eq=False)
class Route:
    """One bridge: what it reads, and where that goes in which form."""

    protocol: Protocol
    target: str
    translate: Callable[[Envelope], Envelope]
    errors: deque[Exception]


class BridgeThread:
    """Reads the envelopes that its routes want, and acknowledges each when their targets have it."""

    def __init__(self, manager: SkytaleChannelManager, source: Channel) -> None:
        self._manager = manager
        self._source = source
        self._inbox = source._inbox
        self._reader = Reader((), is_manual=True)
        self._routes: list[Route] = []
        # The routes of the message in hand.
        self._busy: list[Route] = []

    @staticmethod
    def add(manager: SkytaleChannelManager, name: str, route: Route) -> BridgeThread:
        """Adds the route to the channel's thread, which it starts if none runs."""
        source = manager._channel(name)
        with _changed:
            thread = _threads.get(source)
            if thread is None:
                thread = _threads[source] = BridgeThread(manager, source)
                source._state.stoppers.append(thread._stop)
                source._inbox.add_reader(thread._reader)
                threading.Thread(target=thread._run, name=f"bridge {name}", daemon=True).start()
            thread._set_routes([*thread._routes, route])
        return thread

    def _set_routes(self, routes: list[Route]) -> None:
        with _changed:
            self._routes = routes
            self._reader.protocols = {route.protocol for route in routes}
            _changed.notify_all()

    def remove(self, route: Route) -> None:
        with _changed:
            self._set_routes([one for one in self._routes if one is not route])

    def wait_for(self, route: Route | None, end: float | None) -> None:
        """Until no message of the route is in hand, or of any route."""
        with _changed:
            while route in self._busy if route else self._busy:
                if not (seconds := library.turn(end)):
                    logger.warning("a bridge from %s stops before the relay has confirmed a message", self._source.name)
                    return
                _changed.wait(seconds)

    def _stop(self, end: float | None) -> None:
        self._set_routes([])
        self.wait_for(None, end)

    def _report(self, routes: list[Route], error: Exception, what: str) -> None:
        for route in routes:
            route.errors.append(error)
            logger.error("the bridge from %s to %s %s: %s", self._source.name, route.target, what, error)

    def _pause(self, seconds: float, is_over: Callable[[], bool]) -> None:
        with _changed:
            _changed.wait_for(is_over, seconds)

    def _run(self) -> None:
        time.sleep(START_SECONDS)
        pause = FIRST_PAUSE
        while self._goes_on():
            try:
                for message in self._inbox.take(library.LONG_TURN, 1, reader=self._reader):
                    self._hand_on(message)
                    pause = FIRST_PAUSE
            except Exception as error:  # whatever it is, the program must hear of it
                if not isinstance(error, PosthouseError) or error.code in ENDINGS:
                    self._report(self._routes, error, "ended")
                    self._set_routes([])
                    continue
                self._report(self._routes, error, "reads on after an error")
                if error.code != "messages_lost":
                    self._pause(pause, lambda: not self._routes)
                    pause = min(2 * pause, LONGEST_PAUSE)

    def _goes_on(self) -> bool:
        with _changed:
            if self._routes and not self._inbox.is_closed:
                return True
            del _threads[self._source]
            self._source._state.stoppers.remove(self._stop)
        self._inbox.remove_reader(self._reader)
        if self._routes and not self._manager.is_closed:
            error = PosthouseError(f"runtime error: {self._source.name} was left or joined again", "closed")
            self._report(self._routes, error, "ended")
        return False

    def _hand_on(self, message: Message) -> None:
        envelope = as_envelope(message)
        with _changed:
            routes = self._busy = [route for route in self._routes if route.protocol is envelope.protocol]
        try:
            sent = [self._forward(route, envelope) for route in routes]
            if any(sent) and None not in sent:
                self._inbox.finish(self._reader)
            else:
                # Routes that still run have refused it, and would only refuse it again.
                is_refused = None not in sent and any(route in self._routes for route in routes)
                self._inbox.give_back(self._reader, is_refused)
        finally:
            with _changed:
                self._busy = []
                _changed.notify_all()

    def _forward(self, route: Route, envelope: Envelope) -> bool | None:
        """True: the target has the message. False: it never will. None: the route was stopped first."""
        skipped = f"cannot hand on message {envelope.sequence}"
        try:
            payload = route.translate(envelope).serialize()
        except Exception as error:  # what one sender wrote must not end the bridge
            self._report([route], error, skipped)
            return False
        pause = FIRST_PAUSE
        while True:
            try:
                # No timeout: a send that is given up may still arrive, and its repetition would be a second copy.
                self._target(route).send(payload)
                return True
            except PosthouseError as error:
                if error.code == "too_large":
                    self._report([route], error, skipped)
                    return False
                if error.code in ENDINGS:
                    self.remove(route)
                    self._report([route], error, "ended")
                    return None if error.code == "closed" else False
                self._report([route], error, "tries again")
            self._pause(pause, lambda: route not in self._routes)
            pause = min(2 * pause, LONGEST_PAUSE)
            if route not in self._routes:
                return None

    def _target(self, route: Route) -> Channel:
        # While the manager closes, the message in hand still goes to its open targets.
        return self._manager._core.channels.by_name.get(route.target) or self._manager._channel(route.target)
