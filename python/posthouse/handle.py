"""Handles of calls with an idempotency key. No method of a handle ever starts a call."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator
from dataclasses import dataclass, field
from typing import overload

from . import _arguments
from ._backend import frames
from ._calls.calls import Calls, Delivery, user_name
from ._calls.payload import END, Reader, Value, decode
from ._calls.pin import WorkerPin
from ._calls.port import Exchange
from ._calls.questions import read_question
from ._calls.threads import iterate_blocking, run_blocking
from ._typing import results
from ._typing.type_variables import UNTYPED, Result, TypeForm
from .errors import CallError, PosthouseError, make_error
from .question import Part, Question, QuestionHandler, Restart

ASK_SECONDS = 30.0
_ENDED = ("succeeded", "failed", "cancelled", "dead_letter")


@dataclass(frozen=True)
class CallStatus:
    """How far a call has come.

    Attributes:
        state: ``unknown``, ``waiting``, ``delayed``, ``running``, ``asking``, ``succeeded``, ``failed``,
            ``cancelled`` or ``dead_letter``.
        attempt: The number of attempts so far.
        progress: The latest attempt's last ``report_progress``, also after its end, or None.
        detail: The state in words.
        code: The error code of a call that has failed, or empty.
        id: The call's id.
        question: The open question in the state ``asking``, otherwise None.
        last_turn: ``pending`` until a worker has cancelled the children of an ended call and has run the skill's
            ``on_abort``, and then ``done`` or ``failed``. It is empty if the call is open or has required neither.
    """

    state: str
    attempt: int
    progress: Value
    detail: str
    code: str
    id: str = field(default="", compare=False)
    question: Question | None = None
    last_turn: str = field(default="", compare=False)


class CallHandle:
    """A call that goes on without its caller. ``Agent.submit`` and ``Agent.handle`` return one.

    A handle never starts a call. Each ``wait`` includes a round trip to the relay, so ``wait=0`` can time out even for
    a call that has ended. While the tenant's share of the node's memory is used up, a wait can raise ``overloaded``.
    The call goes on, so ask again.

    Attributes:
        skill: The skill's name, as it was given.
        key: The call's idempotency key.
        user: The user whose own the key is, or None.
        id: The call's id. A handle from ``Agent.handle`` has None until it has read a status or a result.
        worker: The address of the worker that has run a session's call. It is None until the result is read.
    """

    def __init__(
        self,
        calls: Calls,
        skill: str,
        key: str,
        call_id: str = "",
        pin: WorkerPin | None = None,
        user: str | None = None,
    ) -> None:
        self.skill = _arguments.word(skill, "a skill's name")
        self.key = _arguments.key(key, "key")
        self.user = user
        self._user = user_name(user)
        self.id = call_id or None
        self.worker: str | None = None
        self._calls = calls
        self._pin = pin

    async def status(self, wait: float | None = ASK_SECONDS) -> CallStatus:
        """Asks how far the call has come.

        Args:
            wait: Seconds to wait for the relay. None waits without a limit.

        Returns:
            The call's status. Its state is ``unknown`` if the relay has no call with this key.

        Raises:
            TransportError: The relay has not answered in time.
        """
        event = await self._calls.status(self.skill, self.key, wait, self._user)
        status = frames.StatusEvent(event.fields)
        progress = None
        if kind := event.form & frames.FORM_KIND:
            # A report that cannot be read must not hide the state.
            with contextlib.suppress(ValueError, RecursionError):
                progress = decode(kind, event.data)
        question = None
        if status.question_id:
            with contextlib.suppress(CallError):
                question = read_question(status.question_id, status.question, status.schema, status.call_id)
        self.id = status.call_id or self.id
        return CallStatus(
            status.state,
            status.attempt,
            progress,
            status.detail,
            status.code,
            status.call_id,
            question,
            status.last_turn,
        )

    async def result(
        self,
        wait: float | None = None,
        *,
        result_type: TypeForm[Result] = UNTYPED,
        on_question: QuestionHandler | None = None,
    ) -> Result:
        """Waits for the call's result.

        Args:
            wait: Seconds to wait. None waits until the call ends. The call goes on when this wait ends.
            result_type: The type that the result is checked against and converted to, such as a dataclass.
            on_question: A function, plain or async, that returns the answer to a ``Question``. Without one, this
                method waits until the question is answered elsewhere.

        Returns:
            The result. That of a handler that yields is the list of its parts.

        Raises:
            CallError: The handler has raised, the call is a dead letter, or a payload does not fit its type.
            TransportError: The wait or the call's deadline has passed (``timeout``).
            PosthouseError: The call was ``cancelled``, or the relay has no call with this key (``not_found``).
        """
        load = results.loader(result_type)
        return (await self._collect(wait, on_question)).load(load)

    async def _collect(self, wait: float | None, on_question: QuestionHandler | None) -> Delivery:
        async with self._following(frames.MODE_COLLECT, wait, on_question) as exchange:
            return await Delivery.read(exchange)

    @contextlib.asynccontextmanager
    async def _following(
        self, mode: int, wait: float | None, on_question: QuestionHandler | None = None, after: str = ""
    ) -> AsyncIterator[Exchange]:
        with await self._follow(mode, wait, after, on_question) as exchange:
            try:
                yield exchange
            finally:
                self._learn(exchange)
        if self._pin and exchange.worker:
            self._pin.end_job((await self._calls.full_name(self.skill), self.key, self._user), exchange)

    async def _follow(self, mode: int, wait: float | None, after: str, on_question: QuestionHandler | None) -> Exchange:
        return await self._calls.follow(mode, self.skill, self.key, wait, after, on_question, self._user)

    def _learn(self, exchange: Exchange) -> None:
        self.id = self.id or exchange.call_id or None
        self.worker = exchange.worker or self.worker

    def stream(
        self,
        wait: float | None = None,
        *,
        result_type: TypeForm[Result] = UNTYPED,
        on_question: QuestionHandler | None = None,
    ) -> AsyncGenerator[Result, None]:
        """Reads the call's result part by part, from its beginning.

        The parts outlast their attempt. While the call waits for another attempt, this method yields the stored parts
        and waits. If the call has failed or was cancelled, it yields them and then raises. A later attempt's first part
        replaces the stored parts, except those before a saved state or a question. The call goes on after
        ``stream_diverged``, so discard the parts and read again. After a new submission or an operator's retry, only
        the new run's parts and progress are left.

        The parts count as stored bytes, and are deleted with the call. They are deleted at once if the call fails
        because its result is too large, or because the queue or the disk is full.

        Args:
            wait: Seconds to wait. None waits until the call ends. The call goes on when this wait ends.
            result_type: The type that each part is checked against and converted to, such as a dataclass.
            on_question: A function, plain or async, that returns the answer to a ``Question``. Without one, this
                method waits until the question is answered elsewhere.

        Returns:
            The parts, as they come.

        Raises:
            CallError: The handler has raised, the call is a dead letter, or a payload does not fit its type.
            TransportError: The wait or the call's deadline has passed (``timeout``).
            PosthouseError: The call was ``cancelled``, or the relay has no call with this key (``not_found``).
        """
        return self._parts(wait, results.loader(result_type), on_question)

    async def _parts(
        self, wait: float | None, load: Callable[[Value], Result], on_question: QuestionHandler | None
    ) -> AsyncGenerator[Result, None]:
        async with self._following(frames.MODE_STREAM, wait, on_question) as exchange:
            reader = Reader(exchange)
            while (part := await reader.next()) is not END:
                self._learn(exchange)
                yield load(part)

    @overload
    def events(
        self, after: str | None = None, wait: float | None = None, *, result_type: TypeForm[Result] = UNTYPED
    ) -> AsyncGenerator[Part[Result] | Restart | Question, None]: ...

    @overload
    def events(
        self,
        after: str | None = None,
        wait: float | None = None,
        *,
        result_type: TypeForm[Result] = UNTYPED,
        heartbeat: float | None,
    ) -> AsyncGenerator[Part[Result] | Restart | Question | None, None]: ...

    def events(
        self,
        after: str | None = None,
        wait: float | None = None,
        *,
        result_type: TypeForm[Result] = UNTYPED,
        heartbeat: float | None = None,
    ) -> AsyncGenerator[Part[Result] | Restart | Question | None, None]:
        """Reads the call's result from a cursor, with its questions. It goes on when another attempt takes over.

        A cursor stays valid across a question. Only after a restore from a backup can this method raise
        ``stream_diverged``: read without a cursor then.

        Args:
            after: The ``cursor`` of the last part that the program has. None reads from the beginning.
            wait: Seconds to wait. None waits until the call ends. The call goes on when this wait ends.
            result_type: The type that each part is checked against and converted to, such as a dataclass.
            heartbeat: Seconds of silence after which the iterator yields None. A web server can then write to its
                client, so that no proxy closes the response and a client that has left is noticed.

        Returns:
            Each ``Part``, a ``Restart`` if the parts so far were replaced, and each ``Question`` that is open.

        Raises:
            CallError: The handler has raised, the call is a dead letter, or a payload does not fit its type.
            TransportError: The wait or the call's deadline has passed (``timeout``).
            PosthouseError: The call was ``cancelled`` or is ``not_found``, or the cursor is malformed or of
                another call (``bad_request``).
        """
        cursor = "" if after is None else _arguments.text(after, "after")
        return self._events(cursor, wait, results.loader(result_type), _arguments.interval(heartbeat, "heartbeat"))

    async def _events(
        self, after: str, wait: float | None, load: Callable[[Value], Result], heartbeat: float
    ) -> AsyncGenerator[Part[Result] | Restart | Question | None, None]:
        async with self._following(frames.MODE_EVENTS, wait, after=after) as exchange:
            reader = Reader(exchange, has_events=True)
            while (event := await (reader.next_within(heartbeat) if heartbeat else reader.next())) is not END:
                self._learn(exchange)
                yield Part(load(event.value), event.cursor) if isinstance(event, Part) else event

    async def question(self, wait: float | None = None) -> Question | None:
        """Waits until the call asks a question, or ends.

        Args:
            wait: Seconds to wait. None waits until the call ends. The call goes on when this wait ends.

        Returns:
            The open question, or None if the call has ended. ``result`` then has its result or its error.

        Raises:
            TransportError: The wait has passed (``timeout``).
            PosthouseError: The relay has no call with this key (``not_found``).
        """
        end = _arguments.deadline(wait)
        # The status spares the download of the result so far.
        status = await self._known_status(wait)
        if status.question or status.state in _ENDED:
            return status.question
        try:
            async with contextlib.aclosing(self.events(wait=_arguments.remaining(end))) as events:
                async for event in events:
                    if isinstance(event, Question):
                        return event
        except PosthouseError:
            # The status tells the call's own error from one of this wait.
            left = _arguments.remaining(end)
            if left == 0 or (await self.status(left)).state not in (*_ENDED, "unknown"):
                raise
        return None

    async def _known_status(self, wait: float | None) -> CallStatus:
        status = await self.status(wait)
        if status.state == "unknown":
            raise make_error("", "not_found", f"runtime error: {self.skill} has no call with this key", "")
        return status

    async def answer(
        self, question: Question | str, value: Value, wait: float | None = ASK_SECONDS, *, user: str | None = None
    ) -> None:
        """Answers a question, and returns once the relay has stored the answer. The first answer wins.

        Args:
            question: The question, or its id.
            value: Any value of JSON but None, up to 1 MiB.
            wait: Seconds to wait for the relay. None waits without a limit.
            user: The user who answers, for the handler's ``answered_by``. Default: the handle's.

        Raises:
            CallError: The value does not fit the schema (``invalid_request``), and the question stays open. Or the
                question has an answer already, or its call has ended (``question_closed``).
            TransportError: The relay has not answered in time. The answer may be stored, so a repetition can raise
                ``question_closed``.
            PosthouseError: The relay has no call with this key (``not_found``).
            ValueError: The value is too large.
        """
        end = _arguments.deadline(wait)
        if not isinstance(question, Question):
            question_id = _arguments.word(question, "a question's id")
            status = await self._known_status(wait)
            if status.question is None or status.question.id != question_id:
                text = f"runtime error: the call does not wait for this question (its state is {status.state})"
                raise CallError(text, "question_closed")._of_call(self.id)
            question = status.question
        await self._calls.answer(
            self.skill, self.key, _arguments.remaining(end), question, value, self._user, user_name(user)
        )

    async def cancel(self, wait: float | None = ASK_SECONDS) -> bool:
        """Cancels the call, unless it has ended.

        Args:
            wait: Seconds to wait for the relay. None waits without a limit.

        Returns:
            Whether the relay had a call with this key.

        Raises:
            TransportError: The relay has not answered in time.
        """
        return await self._calls.cancel(self.skill, self.key, wait, self._user)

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
        return await self._calls.erase(self.skill, self.key, wait, self._user)

    def __repr__(self) -> str:
        return f"CallHandle({self._describe()})"

    def _describe(self) -> str:
        return f"skill={self.skill!r}, key={self.key!r}" + (f", user={self.user!r}" if self.user else "")


class BlockingCallHandle:
    """The ``CallHandle`` of a ``BlockingAgent``. Any thread may use it.

    Attributes:
        skill: The skill's name, as it was given.
        key: The call's idempotency key.
        user: The user whose own the key is, or None.
    """

    def __init__(self, handle: CallHandle) -> None:
        self.skill = handle.skill
        self.key = handle.key
        self.user = handle.user
        self._handle = handle

    @property
    def id(self) -> str | None:
        """The call's id. A handle from ``BlockingAgent.handle`` has None until it has read a status or a result."""
        return self._handle.id

    @property
    def worker(self) -> str | None:
        """The address of the worker that has run a session's call. It is None until the result is read."""
        return self._handle.worker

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

    def result(
        self,
        wait: float | None = None,
        *,
        result_type: TypeForm[Result] = UNTYPED,
        on_question: QuestionHandler | None = None,
    ) -> Result:
        """Waits for the call's result.

        Args:
            wait: Seconds to wait. None waits until the call ends. The call goes on when this wait ends.
            result_type: The type that the result is checked against and converted to, such as a dataclass.
            on_question: A function, plain or async, that returns the answer to a ``Question``. Without one, this
                method waits until the question is answered elsewhere.

        Returns:
            The result. That of a handler that yields is the list of its parts.

        Raises:
            CallError: The handler has raised, the call is a dead letter, or a payload does not fit its type.
            TransportError: The wait or the call's deadline has passed (``timeout``).
            PosthouseError: The call was ``cancelled``, or the relay has no call with this key (``not_found``).
        """
        load = results.loader(result_type)
        return run_blocking(self._handle._collect(wait, on_question)).load(load)

    def stream(
        self,
        wait: float | None = None,
        *,
        result_type: TypeForm[Result] = UNTYPED,
        on_question: QuestionHandler | None = None,
    ) -> Iterator[Result]:
        """Reads the call's result part by part, from its beginning.

        Args:
            wait: Seconds to wait. None waits until the call ends. The call goes on when this wait ends.
            result_type: The type that each part is checked against and converted to, such as a dataclass.
            on_question: A function, plain or async, that returns the answer to a ``Question``. Without one, this
                method waits until the question is answered elsewhere.

        Yields:
            Each part as it comes.

        Raises:
            CallError: The handler has raised, the call is a dead letter, or a payload does not fit its type.
            TransportError: The wait or the call's deadline has passed (``timeout``).
            PosthouseError: The call was ``cancelled``, or the relay has no call with this key (``not_found``).
        """
        yield from iterate_blocking(self._handle.stream(wait, result_type=result_type, on_question=on_question))

    @overload
    def events(
        self, after: str | None = None, wait: float | None = None, *, result_type: TypeForm[Result] = UNTYPED
    ) -> Iterator[Part[Result] | Restart | Question]: ...

    @overload
    def events(
        self,
        after: str | None = None,
        wait: float | None = None,
        *,
        result_type: TypeForm[Result] = UNTYPED,
        heartbeat: float | None,
    ) -> Iterator[Part[Result] | Restart | Question | None]: ...

    def events(
        self,
        after: str | None = None,
        wait: float | None = None,
        *,
        result_type: TypeForm[Result] = UNTYPED,
        heartbeat: float | None = None,
    ) -> Iterator[Part[Result] | Restart | Question | None]:
        """Reads the call's result from a cursor, with its questions. It goes on when another attempt takes over.

        Args:
            after: The ``cursor`` of the last part that the program has. None reads from the beginning.
            wait: Seconds to wait. None waits until the call ends. The call goes on when this wait ends.
            result_type: The type that each part is checked against and converted to, such as a dataclass.
            heartbeat: Seconds of silence after which the iterator yields None. A web server can then write to its
                client, so that no proxy closes the response and a client that has left is noticed.

        Returns:
            Each ``Part``, a ``Restart`` if the parts so far were replaced, and each ``Question`` that is open.

        Raises:
            CallError: The handler has raised, the call is a dead letter, or a payload does not fit its type.
            TransportError: The wait or the call's deadline has passed (``timeout``).
            PosthouseError: The call was ``cancelled`` or is ``not_found``, or the cursor is malformed or of
                another call (``bad_request``).
        """
        return iterate_blocking(self._handle.events(after, wait, result_type=result_type, heartbeat=heartbeat))

    def question(self, wait: float | None = None) -> Question | None:
        """Waits until the call asks a question, or ends.

        Args:
            wait: Seconds to wait. None waits until the call ends. The call goes on when this wait ends.

        Returns:
            The open question, or None if the call has ended. ``result`` then has its result or its error.

        Raises:
            TransportError: The wait has passed (``timeout``).
            PosthouseError: The relay has no call with this key (``not_found``).
        """
        return run_blocking(self._handle.question(wait))

    def answer(
        self, question: Question | str, value: Value, wait: float | None = ASK_SECONDS, *, user: str | None = None
    ) -> None:
        """Answers a question, and returns once the relay has stored the answer. The first answer wins.

        Args:
            question: The question, or its id.
            value: Any value of JSON but None, up to 1 MiB.
            wait: Seconds to wait for the relay. None waits without a limit.
            user: The user who answers, for the handler's ``answered_by``. Default: the handle's.

        Raises:
            CallError: The value does not fit the schema (``invalid_request``), and the question stays open. Or the
                question has an answer already, or its call has ended (``question_closed``).
            TransportError: The relay has not answered in time. The answer may be stored, so a repetition can raise
                ``question_closed``.
            PosthouseError: The relay has no call with this key (``not_found``).
            ValueError: The value is too large.
        """
        run_blocking(self._handle.answer(question, value, wait, user=user))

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
        return f"BlockingCallHandle({self._handle._describe()})"
