"""The state that the program and the host's thread share. Each step is one atomic operation of a built-in type."""

from __future__ import annotations

import itertools
import math
import sys
import threading
from collections import deque
from typing import final

from ...errors import PosthouseError
from ..base import Answer, decode_answer, encode_fields
from ..latched_call import LatchedCall
from . import records
from .claims import Claims
from .event_queue import EventQueue
from .records import Record
from .waker import Waker

# Each instance numbers its agents, ports and requests for tokens from 1. The program sees them with the instance's
# offset, a multiple of this, so that an agent of an instance that has trapped is not taken for a later one.
NUMBERS_OF_INSTANCE = 1 << 32
# These methods wait for the news of all agents, and outlive an instance.
WATCHING_METHODS = ("events", "token_requests")


class Mailbox:
    """The requests to one instance, and those who wait for it."""

    def __init__(self, waker: Waker, offset: int = 0) -> None:
        self.waker = waker
        self.offset = offset
        self.host_thread = 0
        # The windows of calls bound the frames in here. A request for health is queued as the call that waits for it.
        self.inputs: deque[Record | tuple[int, int, ModuleCall]] = deque()
        # These records cause no turn, but wait for the next one.
        self.taken: deque[Record] = deque()
        self.calls: dict[int, ModuleCall] = {}
        self.ports: dict[int, EventQueue] = {}
        self.claims = Claims()
        self.tickets = itertools.count()
        # The host sets this before its last look at the inputs.
        self.is_asleep = True
        # The time of `time.perf_counter` at which the instance's next timer is due.
        self.due_at = math.inf
        # Why the instance has ended. It is set before calls and ports are failed, so a new one looks at it last.
        self.failure: PosthouseError | None = None

    def post(self, record: Record | tuple[int, int, ModuleCall]) -> None:
        if not self.failure:
            self.inputs.append(record)
            if self.is_asleep:
                self.waker.wake()

    def new_call(self, method: str) -> ModuleCall:
        # The ticket of a long wait may come round again.
        while (ticket := next(self.tickets) % (2**31 - 1) + 1) in self.calls:
            pass
        call = self.calls[ticket] = ModuleCall(self, ticket, method)
        if self.failure:
            call.fail(self.failure)
        return call

    def ask_health(self, port: int) -> ModuleCall:
        """The answer also shows that a turn has taken all earlier inputs."""
        call = self.new_call("health")
        self.post((records.HEALTH, port, call))
        return call

    def close_port(self, port: int) -> None:
        self.ports.pop(port, None)
        call = self.new_call("close_port")
        self.post((records.CALL, call.ticket, b"close_port\0" + encode_fields({"port": port})))

    def check_may_wait(self) -> None:
        if threading.get_ident() == self.host_thread:
            raise RuntimeError("a finalizer cannot wait for an agent, as it has interrupted the thread of all agents")
        if sys.is_finalizing():
            raise PosthouseError("runtime error: the interpreter is exiting, and its agents have stopped", "closed")

    def fail(self, failure: PosthouseError) -> None:
        self.failure = failure
        self.inputs.clear()
        for call in self.calls.copy().values():
            call.fail(failure)
        for port in self.ports.copy().values():
            port.fail(failure)


@final
class ModuleCall(LatchedCall):
    __slots__ = ("_error", "_mailbox", "method", "raw", "ticket")

    def __init__(self, mailbox: Mailbox, ticket: int, method: str) -> None:
        super().__init__()
        self.ticket = ticket
        self.method = method
        self.raw: bytes | None = None
        self._mailbox = mailbox
        self._error: PosthouseError | None = None

    def end(self, raw: bytes, error: PosthouseError | None = None) -> None:
        if self._mailbox.calls.pop(self.ticket, None):
            self._error = error
            self.raw = raw
            self.wake([self])

    def fail(self, error: PosthouseError) -> None:
        """The instance has ended. That has closed its agents and channels, and a watcher asks the next instance."""
        is_harmless = self.method in (*WATCHING_METHODS, "close", "close_agent", "token_answer")
        self.end(b"", None if is_harmless else error)

    @property
    def has_ended(self) -> bool:
        return self.raw is not None

    def wait(self, seconds: float) -> bool:
        if self.raw is None and seconds > 0:
            self._mailbox.check_may_wait()
            self._sleep(seconds)
        return self.raw is not None

    def answer(self) -> Answer:
        if self._error:
            raise copy_error(self._error)
        answer = decode_answer(self.raw or b"")
        if self.method in WATCHING_METHODS:
            answer.fields.setdefault("events", [])
        if self.method == "agent":
            answer.fields["agent"] += self._mailbox.offset
        elif self.method == "open_port":
            answer.fields["port"] += self._mailbox.offset
        elif self.method == "token_requests":
            for event in answer.fields["events"]:
                event["request"] += self._mailbox.offset
        return answer

    def cancel(self) -> None:
        if self._mailbox.calls.pop(self.ticket, None):
            self._mailbox.post((records.CANCEL, self.ticket, b""))


def copy_error(error: PosthouseError) -> PosthouseError:
    """Each waiter raises an error of its own, which gets its traceback and its call's id."""
    return type(error)(str(error), error.code, error.remedy)
