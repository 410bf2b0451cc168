"""The port that carries the messages of an agent's channels, for any mix of threads and asyncio tasks.

A signal handler may raise between any two calls in the main thread. So a command that must be sent exactly once is
*prepared* first, and the caller notes it directly before it calls the result. And events may be handled twice."""

from __future__ import annotations

import functools
import itertools
import threading
import time
from collections.abc import Callable, Mapping

from .._backend import events, frames, library
from .._backend.base import Answer, Call
from .._backend.events import HEAD, Event
from .._backend.latched_call import LatchedCall
from ..errors import PosthouseError, closed_error

# Seconds to wait until the core has applied a command. A disk that hangs can hold that up.
_APPLY_SECONDS = 5.0
_WITHDRAW = frames.encode_end()

_opening = threading.RLock()
_by_agent: dict[int, ChannelPort] = {}


def _frame(handle: int, code: int, fields: bytes, data: bytes = b"") -> bytes:
    return HEAD.pack(handle, len(fields), len(data), code, 0, False) + fields + data


@functools.lru_cache(1024)
def _post_fields(channel: int, is_synced: bool) -> bytes:
    return frames.encode_post(channel=channel, is_synced=is_synced)


@functools.lru_cache(1024)
def _acknowledgement(channel: int, count: int) -> bytes:
    return _frame(0, frames.COMMAND_ACKNOWLEDGE, frames.encode_acknowledge(channel=channel, count=count))


class FrameCall(LatchedCall):
    """A POST or a RECEIVE. The answer has the ``sequence``, the messages as its data, or ``end``."""

    __slots__ = ("_port", "handle", "outcome")

    def __init__(self, port: ChannelPort, handle: int) -> None:
        super().__init__()
        self._port = port
        self.handle = handle
        self.outcome: Event | PosthouseError | None = None

    @property
    def has_ended(self) -> bool:
        return self.outcome is not None

    def wait(self, seconds: float) -> bool:
        if self.outcome is None and seconds > 0:
            library.check_may_wait()
            self._sleep(seconds)
            if self.outcome is None:
                # The back end's thread does not run in a finalizer that has interrupted it.
                self._port.link.poll()
        return self.outcome is not None

    def answer(self) -> Answer:
        event = self.outcome
        if isinstance(event, PosthouseError):
            raise event
        assert event is not None
        if event.code == frames.EVENT_RECEIPT:
            return Answer({"sequence": int.from_bytes(event.data, "little")}, b"")
        if event.code == frames.EVENT_FAILED:
            raise events.read_failure(frames.FailedEvent(event.fields), event.data)
        return Answer({"end": event.code == frames.EVENT_STOPPED}, event.data)

    def cancel(self) -> None:
        if self._port.calls.pop(self.handle, None):
            self._port.send(self.handle, frames.COMMAND_END, _WITHDRAW)


class ChannelPort:
    """It closes itself when its agent is closed."""

    def __init__(self, agent: int) -> None:
        self._agent = agent
        self.calls: dict[int, FrameCall] = {}
        self._handles = itertools.count(1)
        # Makes the error of every call, once the port is closed.
        self._closed_error: Callable[[], PosthouseError] | None = None
        opened = library.run("open_port", {"agent": agent, "version": frames.VERSION}).fields
        # Acquired by the first close, for good.
        self._closing = threading.Lock()
        self.link = library.loaded().link_channels(opened)
        self.link.start(self)

    @staticmethod
    def of(agent: int) -> ChannelPort:
        """The agent's port, which is opened at its first use."""
        with _opening:
            port = _by_agent.get(agent)
            if port is None:
                port = _by_agent[agent] = ChannelPort(agent)
                if port._closed_error:
                    _by_agent.pop(agent, None)
            return port

    def _prepare(self, frame: bytes) -> Callable[[], object]:
        return object if self._closed_error else self.link.prepare(frame)

    def _new_call(self) -> FrameCall:
        call = FrameCall(self, next(self._handles))
        self.calls[call.handle] = call
        if self._closed_error:
            self._end({call: self._closed_error()})
        return call

    def _end(self, outcomes: Mapping[FrameCall, Event | PosthouseError]) -> None:
        """The calls leave the table last, so that a repetition completes what a signal has interrupted."""
        for call, outcome in outcomes.items():
            if call.outcome is None:
                call.outcome = outcome
        FrameCall.wake(outcomes)
        for call in outcomes:
            self.calls.pop(call.handle, None)

    def send(self, handle: int, code: int, fields: bytes, data: bytes = b"") -> None:
        self._prepare(_frame(handle, code, fields, data))()
        self.link.wake()

    def post(self, channel: int, payload: bytes, is_synced: bool) -> FrameCall:
        """Sends a message behind those before it."""
        library.check_fork()
        call = self._new_call()
        self.send(call.handle, frames.COMMAND_POST, _post_fields(channel, is_synced), payload)
        return call

    def prepare_receive(self, channel: int, most: int) -> tuple[FrameCall, Callable[[], object]]:
        call = self._new_call()
        fields = frames.encode_receive(channel=channel, most=most)
        return call, self._prepare(_frame(call.handle, frames.COMMAND_RECEIVE, fields))

    def prepare_acknowledge(self, channel: int, count: int) -> Callable[[], object]:
        return self._prepare(_acknowledgement(channel, count))

    def flush(self) -> None:
        """Waits until the core has applied the commands so far, and hands out the events that it had at once."""
        await_applied(self.link.mark())
        self.link.poll()

    def receive(self, data: bytes) -> None:
        outcomes: dict[FrameCall, Event] = {}
        is_stopped = False
        for event in events.parse(data):
            if call := self.calls.get(event.handle):
                outcomes[call] = event
            elif event.handle == 0 and event.code == frames.EVENT_STOPPED:
                is_stopped = True
        self._end(outcomes)
        if is_stopped:
            self.close(closed_error)

    def close(self, error: Callable[[], PosthouseError]) -> None:
        self._closed_error = error
        self._end({call: error() for call in self.calls.copy().values()})
        _by_agent.pop(self._agent, None)
        if self._closing.acquire(blocking=False):
            self.link.close()


def await_applied(mark: Call | None) -> None:
    if mark is not None and not mark.has_ended:
        mark.finish(time.monotonic() + _APPLY_SECONDS)
