"""Waiting for the next of something, for any mix of threads and asyncio tasks."""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Callable
from typing import TypeVar

from .. import _arguments
from .._backend import async_wait, library
from .._backend.library import Answer, Call
from .connection import refusal
from .requests import AgentRequests

T = TypeVar("T")
# Seconds between looks at the connection's state while a program waits for an offer.
_REFUSAL_CHECK = 1.0


class LongPoll:
    """At most one call of the library is under way. It outlives a caller that gives up, and the next caller gets its
    answer. One thread at a time waits in the library; other threads and all tasks wait to be woken."""

    def __init__(self) -> None:
        # Reentrant: a signal handler may close the channel.
        self.lock = threading.RLock()
        self.is_closed = False
        self.call: Call | None = None
        self._changed = threading.Condition(self.lock)
        self._is_polled = False
        self._sleepers = 0
        self._bells: list[async_wait.Bell] = []

    def has_answer(self) -> bool:
        """Whether ``call`` has ended. Requires the lock."""
        # Taking the answer from under a thread that waits for it would leave that thread asleep.
        return self.call is not None and not self._is_polled and self.call.wait(0)

    def wake(self) -> None:
        """Makes all waiting callers look again. Requires the lock."""
        if self._sleepers:
            self._changed.notify_all()
        if self._bells:
            async_wait.ring(self._bells)
            self._bells.clear()

    def close(self) -> None:
        with self.lock:
            self.is_closed = True
            self.wake()

    def wait(self, claim: Callable[[], T | None], end: float | None) -> T | None:
        """The first true result of ``claim``, which runs with the lock; None at the time ``end`` or once closed."""
        while True:
            call = None
            try:
                with self.lock:
                    if self.is_closed:
                        return None
                    if found := claim():
                        return found
                    if self.is_closed or not (seconds := library.turn(end)):
                        return None
                    if self.call is None or self._is_polled or self.call.has_ended:
                        self._sleep(seconds)
                        continue
                    call = self.call
                    self._is_polled = True
                call.wait(seconds)
            finally:
                if call is not None:
                    self._is_polled = False
                    with self.lock:
                        self.wake()

    def _sleep(self, seconds: float) -> None:
        self._sleepers += 1
        try:
            self._changed.wait(seconds)
        finally:
            self._sleepers -= 1

    async def wait_async(self, claim: Callable[[], T | None], end: float | None) -> T | None:
        """The same for a task. No await follows a successful ``claim``, so cancellation loses nothing."""
        while True:
            with self.lock:
                if self.is_closed:
                    return None
                if found := claim():
                    return found
                if self.is_closed or (end is not None and time.monotonic() >= end):
                    return None
                call = self.call
                bell = asyncio.get_running_loop().create_future()
                self._bells.append(bell)
                if call is not None and call.has_ended:
                    call = None
            try:
                if call is None:
                    # `claim` leaves the library alone for now, and may do otherwise with time alone.
                    await async_wait.sleep(bell, time.monotonic() + library.turn(end))
                    continue
                call.listen(bell)
                with self.lock:
                    if self.has_answer():
                        # The answer may be for another task, which must get its turn.
                        self.wake()
                await async_wait.sleep(bell, end)
            finally:
                if call is not None:
                    call.forget(bell)
                with self.lock:
                    if bell in self._bells:
                        self._bells.remove(bell)


class OfferPoll:
    """Requests of other agents to join their channels."""

    def __init__(self, requests: AgentRequests) -> None:
        self._requests = requests
        self._poll = LongPoll()

    def _claim(self) -> Answer | None:
        poll = self._poll
        call = poll.call = poll.call or self._requests.next_offer().begin()
        if not poll.has_answer():
            return None
        poll.call = None
        poll.wake()
        return call.answer()

    def _is_over(self, end: float | None) -> bool:
        return self._poll.is_closed or _arguments.remaining(end) == 0

    def take(self, timeout: float | None) -> Answer | None:
        """The next offer; None: none in time, or none can come. Raises ``AuthError`` while the relay refuses."""
        library.check_fork()
        end = _arguments.deadline(timeout)
        while (answer := self._poll.wait(self._claim, _next_check(end))) is None:
            if error := refusal(self._requests.connection.state()):
                raise error
            if self._is_over(end):
                return None
        return None if answer.fields.get("end") else answer

    async def take_async(self, timeout: float | None) -> Answer | None:
        library.check_fork()
        end = _arguments.deadline(timeout)
        while (answer := await self._poll.wait_async(self._claim, _next_check(end))) is None:
            if error := refusal(await self._requests.connection.state_async()):
                raise error
            if self._is_over(end):
                return None
        return None if answer.fields.get("end") else answer

    def close(self) -> None:
        self._poll.close()


def _next_check(end: float | None) -> float:
    soon = time.monotonic() + _REFUSAL_CHECK
    return soon if end is None else min(soon, end)
