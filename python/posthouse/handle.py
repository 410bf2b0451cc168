"""Handles of calls with an idempotency key. No method of a handle ever starts a call."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator, Callable, Iterator
from dataclasses import dataclass

from . import _arguments
from ._backend import frames
from ._calls.calls import Calls, Delivery
from ._calls.payload import END, Reader, Value, decode
from ._calls.threads import iterate_blocking, run_blocking
from ._typing import results
from ._typing.type_variables import UNTYPED, Result, TypeForm

ASK_SECONDS = 30.0


@dataclass(frozen=True)
class CallStatus:
    """How far a call has come.

    Attributes:
        state: ``unknown``, ``waiting``, ``delayed``, ``running``, ``succeeded``, ``failed``, ``cancelled`` or
            ``dead_letter``.
        attempt: The number of attempts so far.
        progress: The latest attempt's last ``report_progress``, also after its end, or None.
        detail: The state in words.
        code: The error code of a call that has failed, or empty.
    """

    state: str
    attempt: int
    progress: Value
    detail: str
    code: str


class CallHandle:
    """A call that goes on without its caller. ``Agent.submit`` and ``Agent.handle`` return one.

    Attributes:
        skill: The skill's name, as it was given.
        key: The call's idempotency key.
    """

    def __init__(self, calls: Calls, skill: str, key: str) -> None:
        self.skill = _arguments.word(skill, "a skill's name")
        self.key = _arguments.key(key, "key")
        self._calls = calls

    async def status(self, wait: float | None = ASK_SECONDS) -> CallStatus:
        """Asks how far the call has come.

        Args:
            wait: Seconds to wait for the relay. None waits without a limit.

        Returns:
            The call's status. Its state is ``unknown`` if the relay has no call with this key.

        Raises:
            TransportError: The relay has not answered in time.
        """
        event = await self._calls.status(self.skill, self.key, wait)
        status = frames.StatusEvent(event.fields)
        progress = None
        if kind := event.form & frames.FORM_KIND:
            # A report that cannot be read must not hide the state.
            with contextlib.suppress(ValueError, RecursionError):
                progress = decode(kind, event.data)
        return CallStatus(status.state, status.attempt, progress, status.detail, status.code)

    async def result(self, wait: float | None = None, *, result_type: TypeForm[Result] = UNTYPED) -> Result:
        """Waits for the call's result.

        Args:
            wait: Seconds to wait. None waits until the call ends. The call goes on when this wait ends.
            result_type: The type that the result is checked against and converted to, such as a dataclass.

        Returns:
            The result. That of a handler that yields is the list of its parts.

        Raises:
            CallError: The handler has raised, the call is a dead letter, or a payload does not fit its type.
            TransportError: The wait or the call's deadline has passed (``timeout``).
            PosthouseError: The call was ``cancelled``, or the relay has no call with this key (``not_found``).
        """
        load = results.loader(result_type)
        return (await self._collect(wait)).load(load)

    async def _collect(self, wait: float | None) -> Delivery:
        exchange = await self._calls.follow(frames.MODE_COLLECT, self.skill, self.key, wait)
        try:
            return Delivery(await Reader(exchange).whole(), exchange)
        finally:
            exchange.end()

    def stream(
        self, wait: float | None = None, *, result_type: TypeForm[Result] = UNTYPED
    ) -> AsyncGenerator[Result, None]:
        """Reads the call's result part by part, from its beginning.

        Args:
            wait: Seconds to wait. None waits until the call ends. The call goes on when this wait ends.
            result_type: The type that each part is checked against and converted to, such as a dataclass.

        Returns:
            The parts, as they come.

        Raises:
            CallError: The handler has raised, the call is a dead letter, or a payload does not fit its type.
            TransportError: The wait or the call's deadline has passed (``timeout``).
            PosthouseError: The call was ``cancelled``, or the relay has no call with this key (``not_found``).
        """
        return self._parts(wait, results.loader(result_type))

    async def _parts(self, wait: float | None, load: Callable[[Value], Result]) -> AsyncGenerator[Result, None]:
        exchange = await self._calls.follow(frames.MODE_STREAM, self.skill, self.key, wait)
        try:
            reader = Reader(exchange)
            while (part := await reader.next()) is not END:
                yield Delivery(part, exchange).load(load)
        finally:
            exchange.end()

    async def cancel(self, wait: float | None = ASK_SECONDS) -> bool:
        """Cancels the call, unless it has ended.

        Args:
            wait: Seconds to wait for the relay. None waits without a limit.

        Returns:
            Whether the relay had a call with this key.

        Raises:
            TransportError: The relay has not answered in time.
        """
        return await self._calls.cancel(self.skill, self.key, wait)

    async def erase(self, wait: float | None = ASK_SECONDS) -> bool:
        """Erases the call at the relay with its request, result and progress, and frees its key.

        A call that has not ended is cancelled.

        Args:
            wait: Seconds to wait for the relay. None waits without a limit.

        Returns:
            Whether the relay had a call with this key.

        Raises:
            TransportError: The relay has not answered in time.
            PosthouseError: The relay is older than 0.4.0 (``unimplemented``).
        """
        return await self._calls.erase(self.skill, self.key, wait)

    def __repr__(self) -> str:
        return f"CallHandle(skill={self.skill!r}, key={self.key!r})"


class BlockingCallHandle:
    """The ``CallHandle`` of a ``BlockingAgent``. Any thread may use it.

    Attributes:
        skill: The skill's name, as it was given.
        key: The call's idempotency key.
    """

    def __init__(self, handle: CallHandle) -> None:
        self.skill = handle.skill
        self.key = handle.key
        self._handle = handle

    def status(self, wait: float | None = ASK_SECONDS) -> CallStatus:
        """Asks how far the call has come.

        Args:
            wait: Seconds to wait for the relay. None waits without a limit.

        Returns:
            The call's status. Its state is ``unknown`` if the relay has no call with this key.

        Raises:
            TransportError: The relay has not answered in time.
        """
        return run_blocking(self._handle.status(wait))

    def result(self, wait: float | None = None, *, result_type: TypeForm[Result] = UNTYPED) -> Result:
        """Waits for the call's result.

        Args:
            wait: Seconds to wait. None waits until the call ends. The call goes on when this wait ends.
            result_type: The type that the result is checked against and converted to, such as a dataclass.

        Returns:
            The result. That of a handler that yields is the list of its parts.

        Raises:
            CallError: The handler has raised, the call is a dead letter, or a payload does not fit its type.
            TransportError: The wait or the call's deadline has passed (``timeout``).
            PosthouseError: The call was ``cancelled``, or the relay has no call with this key (``not_found``).
        """
        load = results.loader(result_type)
        return run_blocking(self._handle._collect(wait)).load(load)

    def stream(self, wait: float | None = None, *, result_type: TypeForm[Result] = UNTYPED) -> Iterator[Result]:
        """Reads the call's result part by part, from its beginning.

        Args:
            wait: Seconds to wait. None waits until the call ends. The call goes on when this wait ends.
            result_type: The type that each part is checked against and converted to, such as a dataclass.

        Yields:
            Each part as it comes.

        Raises:
            CallError: The handler has raised, the call is a dead letter, or a payload does not fit its type.
            TransportError: The wait or the call's deadline has passed (``timeout``).
            PosthouseError: The call was ``cancelled``, or the relay has no call with this key (``not_found``).
        """
        yield from iterate_blocking(self._handle.stream(wait, result_type=result_type))

    def cancel(self, wait: float | None = ASK_SECONDS) -> bool:
        """Cancels the call, unless it has ended.

        Args:
            wait: Seconds to wait for the relay. None waits without a limit.

        Returns:
            Whether the relay had a call with this key.

        Raises:
            TransportError: The relay has not answered in time.
        """
        return run_blocking(self._handle.cancel(wait))

    def erase(self, wait: float | None = ASK_SECONDS) -> bool:
        """Erases the call at the relay with its request, result and progress, and frees its key.

        A call that has not ended is cancelled.

        Args:
            wait: Seconds to wait for the relay. None waits without a limit.

        Returns:
            Whether the relay had a call with this key.

        Raises:
            TransportError: The relay has not answered in time.
            PosthouseError: The relay is older than 0.4.0 (``unimplemented``).
        """
        return run_blocking(self._handle.erase(wait))

    def __repr__(self) -> str:
        return f"BlockingCallHandle(skill={self.skill!r}, key={self.key!r})"
