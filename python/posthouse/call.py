"""What a skill's handler gets, and what it may raise."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from typing import Any, Generic, NamedTuple

from . import _arguments
from ._backend.frames import LeaseEvent
from ._calls.payload import END, Reader, Value, encode
from ._calls.request_check import RequestCheck
from ._calls.service import Service
from ._typing.type_variables import Input

PROGRESS_BYTES = 4 << 10
# A call's input until the request has been read.
_UNREAD: Any = None


class Caller(NamedTuple):
    """The agent that has made a call.

    Attributes:
        name: The name that the caller has signed with its key.
        tenant: The caller's tenant, as the relay reports it.
        fingerprint: The fingerprint of the caller's key.
        is_verified: Whether a trusted root verifies the caller, or ``Agent.trust`` was given all three.
    """

    name: str
    tenant: str
    fingerprint: str
    is_verified: bool


class Call(Generic[Input]):
    """A call at its handler. With the annotation ``Call[Order]``, the request is checked and arrives as an ``Order``.

    Attributes:
        input: The request. It is None with ``stream_input``.
        skill: The skill's full name.
        id: The call's id, which is the same in every attempt.
        caller: The agent that has made the call.
        attempt: The number of this start of a handler, from 1. An earlier attempt may have had effects.
        is_last_attempt: Whether a counted retry would make the call a dead letter.
        deadline: The call's deadline, by ``time.monotonic``.
        affinity: The call's affinity key, or None.
        group: The call's group, or None.
        is_cancelled: Whether this attempt was given up. A handler in a thread should check it regularly.
        traceparent: The caller's W3C trace context, with ``tracestate``.
    """

    def __init__(self, skill: str, fields: LeaseEvent, reader: Reader, check: RequestCheck | None = None) -> None:
        self.input: Input = _UNREAD
        self.skill = skill
        self.id = fields.id
        self.caller = Caller(fields.caller_name, fields.caller_tenant, fields.caller_fingerprint, fields.is_verified)
        self.attempt = fields.attempt
        self.is_last_attempt = fields.is_last_attempt
        self.deadline = time.monotonic() + fields.timeout_ms / 1000
        self.affinity = fields.affinity or None
        self.group = fields.group or None
        self.is_cancelled = False
        self.traceparent = fields.traceparent
        self.tracestate = fields.tracestate
        self._reader = reader
        self._check = check
        self._service: Service | None = None

    async def parts(self) -> AsyncIterator[Input]:
        """Reads the request of a skill with ``stream_input``.

        Yields:
            The request's parts. More than 4 MiB of bytes come as several parts.

        Raises:
            PosthouseError: A part is larger than ``max_input`` (``too_large``), or does not fit the skill's input
                schema (``invalid_request``).
        """
        while (part := await self._reader.next()) is not END:
            yield self._check.load(part) if self._check else part

    def report_progress(self, value: Value) -> None:
        """Sets the ``progress`` in the call's status, encrypted. It does not wait, and any thread may call it.

        Args:
            value: Bytes, text, or any value of JSON. It replaces the last report.

        Raises:
            ValueError: The value is larger than 4 KiB.
            TypeError: The value cannot be written as JSON.
        """
        form, data = encode(value)
        if len(data) > PROGRESS_BYTES:
            raise ValueError(f"a progress report has at most {PROGRESS_BYTES} bytes, and this one has {len(data)}")
        self._reader.exchange.report_progress(form, data)


Handler = Callable[[Call[Any]], Any]


class Retry(Exception):
    """A handler raises this to have its call attempted again.

    Args:
        after: Seconds before the next attempt. With 0 the skill's backoff applies.
        counts: Whether this attempt counts against the skill's ``attempts``. Pass False to wait out a rate limit.
        pause_skill: Whether no call of the skill starts during ``after``, on any worker. That pause lasts an hour
            at most.

    Raises:
        ValueError: ``pause_skill`` is set, and ``after`` is not a positive time.
    """

    def __init__(self, after: float = 0.0, *, counts: bool = True, pause_skill: bool = False) -> None:
        super().__init__(after)
        self.after = _arguments.seconds(after, "after")
        self.counts = counts
        self.pause_skill = pause_skill
        if pause_skill and not (after and self.after):
            raise ValueError("pause_skill requires a positive time, as in Retry(2.0, pause_skill=True)")


class HandlerError(Exception):
    """A handler raises this, or a subclass, to fail its call with data for the caller.

    Args:
        message: What has gone wrong.
        data: A value of JSON, up to 64 KiB. The caller gets it as ``CallError.data``.
    """

    data: Value = None

    def __init__(self, message: str = "", data: Value = None) -> None:
        super().__init__(message)
        self.data = data


@dataclass(frozen=True)
class RetryPolicy:
    """Which exceptions of a handler are retried, and the exponential backoff between attempts.

    Attributes:
        on: An exception class, a tuple of them, or a function that says whether an exception is retried.
        initial: Seconds before the first retry. Each pause has some jitter.
        factor: What each further pause is multiplied by, from 1 to 100.
        maximum: The longest pause, in seconds.
    """

    on: type[Exception] | tuple[type[Exception], ...] | Callable[[Exception], bool] = (ConnectionError,)
    initial: float = 0.25
    factor: float = 2.0
    maximum: float = 30.0

    def __post_init__(self) -> None:
        if isinstance(self.on, type) or not callable(self.on):
            classes = self.on if isinstance(self.on, tuple) else (self.on,)
            if not all(isinstance(one, type) and issubclass(one, BaseException) for one in classes):
                raise TypeError(f"on must be an exception class, a tuple of them or a function, not {self.on!r}")
        if not 0 <= self.initial <= self.maximum:
            raise ValueError(f"initial must be between 0 and maximum, which is {self.maximum}")
        if not 1 <= self.factor <= 100:
            raise ValueError("factor must be between 1 and 100")
