"""What a skill's handler gets, and what it may raise."""

from __future__ import annotations

import contextvars
import time
import weakref
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Generic, NamedTuple, Self, TypeVar, overload
from urllib.parse import quote

from . import _arguments
from ._backend.frames import LeaseEvent
from ._calls.payload import END, Reader, Value, decode, encode, encode_state
from ._calls.request_check import RequestCheck
from ._calls.service import Service
from ._calls.threads import in_loop, wait_in_thread
from ._typing import results
from ._typing.shapes import Mismatch
from ._typing.type_variables import UNTYPED, Input, Result, TypeForm
from .errors import PosthouseError

if TYPE_CHECKING:
    from ._calls.children import Children
    from .catalogue import FoundSkill
    from .child import ChildHandle
    from .question import QuestionHandler

T = TypeVar("T")

PROGRESS_BYTES = 4 << 10
# A call's input until the request has been read.
_UNREAD: Any = None

# The lease of the handler that runs in this context, or 0. The library ties nested calls to it.
current_lease = contextvars.ContextVar("posthouse lease", default=0)
# The reference is weak, so that a task which outlives its handler does not hold the request in memory.
running_call: contextvars.ContextVar[weakref.ref[Call[Any]]] = contextvars.ContextVar("posthouse call")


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

    @property
    def user(self) -> str | None:
        """The user for whom the caller, such as a gateway, says that it acts, or None.

        The user is not one of the tuple's four items, but callers with different users are not equal."""
        return None

    @property
    def id(self) -> str:
        """A key for the caller's data: ``tenant/name`` if it is verified, otherwise ``tenant#fingerprint``.

        A verified caller keeps its id when it is redeployed. The name of an unverified one is only its own claim.
        With a user, ``:`` and the user's percent-encoded name follow the tenant."""
        scope = self.tenant if self.user is None else f"{self.tenant}:{quote(self.user, safe='')}"
        return f"{scope}/{self.name}" if self.is_verified else f"{scope}#{self.fingerprint}"

    def with_user(self, user: str | None) -> Caller:
        """The same agent with another user. ``with_user(None).id`` is one key for the agent and all of its users.

        Args:
            user: The user's name, or None for the agent itself.

        Returns:
            A new caller.
        """
        if user is None:
            return Caller(*self)
        caller = _UserCaller(*self)
        caller._user = user
        return caller


class _UserCaller(Caller):
    """Programs unpack a ``Caller`` into four names, so the user is stored beside the tuple. Pickles name this class."""

    _user: str

    @property
    def user(self) -> str:
        return self._user

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, tuple):
            return NotImplemented
        return isinstance(other, Caller) and (*self, self.user) == (*other, other.user)

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:
        return hash((*self, self.user))

    def __repr__(self) -> str:
        return f"{Caller(*self)!r}.with_user({self.user!r})"

    def _replace(self, **changes: Any) -> Any:  # noqa: ANN401
        return Caller(*self)._replace(**changes).with_user(self.user)

    __replace__ = _replace


def _read_caller(lease: LeaseEvent) -> Caller:
    caller = Caller(lease.caller_name, lease.caller_tenant, lease.caller_fingerprint, lease.is_verified)
    return caller.with_user(lease.user) if lease.user else caller


class _Lazy(Generic[T]):
    """An attribute of a call that is computed at its first use. ``cached_property`` takes a lock in Python 3.11."""

    def __init__(self, compute: Callable[[Call[Any]], T]) -> None:
        self._compute = compute

    def __set_name__(self, owner: type, name: str) -> None:
        self._name = name

    @overload
    def __get__(self, call: None, owner: type) -> Self: ...

    @overload
    def __get__(self, call: Call[Any], owner: type) -> T: ...

    def __get__(self, call: Call[Any] | None, owner: type) -> T | Self:
        if call is None:
            return self
        value = self._compute(call)
        setattr(call, self._name, value)
        return value


class Call(Generic[Input]):
    """A call at its handler. With the annotation ``Call[Order]``, the request is checked and arrives as an ``Order``.

    Requests, and results with a ``result_type``, are converted by these rules:

    - ``2.0`` is accepted as an ``int``, and ``2`` as a ``float``. ``"2"`` and ``true`` are not numbers.
    - Unknown fields are ignored, as are the further fields of a subclass if the annotation itself names a base class. A
      request cannot set a field that has ``init=False``.
    - The keys of a mapping can be strings, integers, enums, literals, times, UUIDs or decimals.
    - If an object fits several classes of a union, the class that knows most of its fields is chosen. In a tie, the
      class that writes exactly this object wins, or else the first. If two classes or enums write the same JSON, the
      value is refused: give each class a tag, such as ``kind: Literal["reject"]``.
    - Dataclasses and ``TypedDict`` classes can be generic or recursive. A recursive alias requires the ``type``
      statement.
    - Without a type, or with ``Any``, a value arrives in its JSON form: a tuple as a list, and a date or an integer key
      as a string.
    - A pydantic model validates by its own configuration, so it accepts ``"2"`` for an ``int`` unless it is strict. A
      field is sent under its ``serialization_alias``, its ``alias`` or its name. The receiver reads that key too, but a
      ``validation_alias`` wins.

    Postponed annotations are evaluated at the decorator, and again at ``start`` if a name was not yet defined. A class
    that is local to a function is found while that function runs. An unknown name or an unsupported type in
    ``Call[...]`` makes ``start`` raise ``TypeError``. If that annotation is postponed, the worker only logs a warning,
    and the handler gets unchecked JSON. In the return annotation, such a type leaves the skill without an output
    schema.

    Attributes:
        input: The request. It is None with ``stream_input``, and in ``on_abort``.
        skill: The skill's full name.
        id: The call's id, which is the same in every attempt. Another request under a used key gets another one. An id
            has 32 hexadecimal digits. That other id has 48, so that a service which gets the id as its idempotency key
            does not take the request for the first one. That holds only while the relay still stores the key.
        caller: The agent that has made the call.
        attempt: The number of this attempt, from 1. An earlier attempt may have had effects. A question ends none.
        is_last_attempt: Whether a counted retry would make the call a dead letter.
        deadline: The call's deadline, by ``time.monotonic``.
        affinity: The call's affinity key, or None.
        group: The call's group, or None.
        is_cancelled: Whether this attempt was given up. A handler in a thread should check it regularly.
        traceparent: The caller's W3C trace context, with ``tracestate``.
        baggage: The caller's W3C baggage, or empty.
        state: The state of the last ``Ask`` or ``save``, or None.
        state_version: The ``version`` of the skill that has written the state with which this attempt has begun.
        answer: The answer to the call's last question, or None. It stays until the next question.
        answered_by: The user who has given that answer, by the caller's word, or None.
        abort_code: In ``on_abort``, the code with which the call has ended, such as ``cancelled`` or ``timeout``.
        can_ask: Whether the caller answers questions, and the relay stores them.
        can_save: Whether the relay stores states.
        worker: This worker's address, which all skills of the open agent share.
        is_control: Whether the call has one of the skill's ``control_slots``.
    """

    _fields: LeaseEvent
    _arrival: float

    id = _Lazy(lambda call: call._fields.id)
    caller = _Lazy(lambda call: _read_caller(call._fields))
    attempt = _Lazy(lambda call: call._fields.attempt)
    is_last_attempt = _Lazy(lambda call: call._fields.is_last_attempt)
    deadline = _Lazy(lambda call: call._arrival + call._fields.timeout_ms / 1000)
    affinity = _Lazy(lambda call: call._fields.affinity or None)
    group = _Lazy(lambda call: call._fields.group or None)
    traceparent = _Lazy(lambda call: call._fields.traceparent)
    tracestate = _Lazy(lambda call: call._fields.tracestate)
    baggage = _Lazy(lambda call: call._fields.baggage)
    state_version = _Lazy(lambda call: call._fields.state_version)
    answered_by = _Lazy(lambda call: call._fields.answered_by or None)
    abort_code = _Lazy(lambda call: call._fields.abort_code or None)
    can_ask = _Lazy(lambda call: call._fields.can_ask)
    can_save = _Lazy(lambda call: call._fields.can_save)
    worker = _Lazy(lambda call: call._fields.worker)
    is_control = _Lazy(lambda call: call._fields.is_control)

    input: Input = _UNREAD
    is_cancelled = False
    state: Value = None
    answer: Value = None
    _service: Service | None = None

    def __init__(
        self,
        skill: str,
        fields: LeaseEvent,
        reader: Reader,
        check: RequestCheck | None = None,
        children: Children | None = None,
    ) -> None:
        self.skill = skill
        self._fields = fields
        self._arrival = time.monotonic()
        self._reader = reader
        self._check = check
        self._children = children

    async def parts(self) -> AsyncIterator[Input]:
        """Reads the request of a skill with ``stream_input``.

        The annotation and the ``input_schema`` describe each part, and a part is checked only when it is read. The
        handler has begun by then, so an invalid part is the handler's error, and repeating the call's idempotency key
        returns that error again.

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

        A queue stores up to 16 MiB of reports of attempts that have ended. Beyond that, a report disappears with its
        attempt.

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

    async def save(self, state: Value) -> None:
        """Stores a state for the call's later attempts, and waits until it is durable. The parts so far stay.

        An operator's retry of a failed job keeps the state, and submitting the job's key again does not. In several
        regions, a call without a key loses its state if it has to move to another region.

        Args:
            state: Bytes, text or a value of JSON, which only the skill can read. It replaces ``state``.

        Raises:
            ValueError: The state is larger than 16 MiB.
            TypeError: The state cannot be written as JSON.
            PosthouseError: The attempt has ended (``lease_lost``), or ``can_save`` is false (``unimplemented``).
        """
        await in_loop(self._reader.exchange.loop, self._store(state, *encode_state(state)))

    def save_blocking(self, state: Value) -> None:
        """Does the same as ``save`` for a handler that is a plain function.

        Args:
            state: Bytes, text or a value of JSON, which only the skill can read. It replaces ``state``.

        Raises:
            RuntimeError: The handler is async.
        """
        wait_in_thread(self._reader.exchange.loop, self._store(state, *encode_state(state)), "save")

    async def _store(self, state: Value, form: int, data: bytes) -> None:
        if not self.can_save:
            remedy = "upgrade all nodes to 0.4.0, or check call.can_save"
            raise PosthouseError(f"runtime error: this call cannot save a state ({remedy})", "unimplemented", remedy)
        if not await self._reader.exchange.save(form, data):
            raise PosthouseError("runtime error: the attempt has ended before its state was confirmed", "lease_lost")
        self.state = state

    async def call(
        self,
        skill: str | FoundSkill,
        request: Value = None,
        *,
        name: str,
        timeout: float | None = None,
        user: str | None = None,
        result_type: TypeForm[Result] = UNTYPED,
        on_question: QuestionHandler | None = None,
    ) -> Result:
        """Starts a child, and waits for its result. A child is a job that ends with this call, wherever it runs.

        A later attempt finds the same job by its skill and ``name``, whatever request it passes. It can read the result
        only for the ``keep`` time of the child's skill, so ``save`` the result if this call may wait longer. One
        attempt can use a name only once, and all workers of this skill need the same agent name.

        After the caller has answered a child's question, the child gets the answer, and the handler starts again with
        ``state`` and ``answer`` unchanged. The question closes at the child's deadline. If the child has ended without
        the answer, this method raises the child's error.

        Args:
            skill: ``tenant/skill``, ``skill`` in the agent's own tenant, or a result of ``search``.
            request: As for ``Agent.call``.
            name: Tells the child from this call's other children of the skill. A later attempt finds the job by it.
            timeout: Seconds until the child's deadline, which is never later than this call's.
            user: The child's user, or ``""`` for none. Default: this call's, unless another tenant is involved.
            result_type: The type that the result is checked against and converted to, such as a dataclass.
            on_question: A function that answers the child's questions. Default: they go to this call's caller.

        Returns:
            The child's result.

        Raises:
            Ask: The child has a question. Let it end the handler, which starts again after the answer.
            PosthouseError: As for ``Agent.call``.
        """
        assert self._children
        load = results.loader(result_type)
        lease = self._reader.exchange
        calling = self._children.call(lease.handle, skill, request, name, user, timeout, self.can_ask, on_question)
        return (await in_loop(lease.loop, calling)).load(load)

    def call_blocking(
        self,
        skill: str | FoundSkill,
        request: Value = None,
        *,
        name: str,
        timeout: float | None = None,
        user: str | None = None,
        result_type: TypeForm[Result] = UNTYPED,
        on_question: QuestionHandler | None = None,
    ) -> Result:
        """Does the same as ``call`` for a handler that is a plain function.

        Args:
            skill: ``tenant/skill``, ``skill`` in the agent's own tenant, or a result of ``search``.
            request: As for ``Agent.call``.
            name: Tells the child from this call's other children of the skill. A later attempt finds the job by it.
            timeout: Seconds until the child's deadline, which is never later than this call's.
            user: The child's user, or ``""`` for none. Default: this call's, unless another tenant is involved.
            result_type: The type that the result is checked against and converted to, such as a dataclass.
            on_question: A function that answers the child's questions. Default: they go to this call's caller.

        Returns:
            The child's result.
        """
        calling = self.call(
            skill, request, name=name, timeout=timeout, user=user, result_type=result_type, on_question=on_question
        )
        return wait_in_thread(self._reader.exchange.loop, calling, "call")

    async def submit(
        self,
        skill: str | FoundSkill,
        request: Value = None,
        *,
        name: str,
        timeout: float | None = None,
        user: str | None = None,
    ) -> ChildHandle:
        """Starts a child, and returns once the relay has stored it. It is cancelled when this call ends in any way.

        Args:
            skill: ``tenant/skill``, ``skill`` in the agent's own tenant, or a result of ``search``.
            request: As for ``Agent.call``.
            name: Tells the child from this call's other children of the skill. A later attempt finds the job by it.
            timeout: Seconds until the child's deadline, which is never later than this call's.
            user: The child's user, or ``""`` for none. Default: this call's, unless another tenant is involved.

        Returns:
            The child's handle.

        Raises:
            PosthouseError: As for ``Agent.submit``, or the call has 1,000 open children (``too_large``).
        """
        assert self._children
        lease = self._reader.exchange
        return await in_loop(
            lease.loop, self._children.submit(lease.handle, skill, request, name, user, timeout, self.can_ask)
        )

    def submit_blocking(
        self,
        skill: str | FoundSkill,
        request: Value = None,
        *,
        name: str,
        timeout: float | None = None,
        user: str | None = None,
    ) -> ChildHandle:
        """Does the same as ``submit`` for a handler that is a plain function.

        Args:
            skill: ``tenant/skill``, ``skill`` in the agent's own tenant, or a result of ``search``.
            request: As for ``Agent.call``.
            name: Tells the child from this call's other children of the skill. A later attempt finds the job by it.
            timeout: Seconds until the child's deadline, which is never later than this call's.
            user: The child's user, or ``""`` for none. Default: this call's, unless another tenant is involved.

        Returns:
            The child's handle.
        """
        submitting = self.submit(skill, request, name=name, timeout=timeout, user=user)
        return wait_in_thread(self._reader.exchange.loop, submitting, "submit")

    def state_as(self, state_type: TypeForm[Result]) -> Result | None:
        """Converts ``state``, which arrives as plain JSON.

        Args:
            state_type: The state's type, such as a dataclass.

        Returns:
            A copy of the state in that type, or None if there is no state.

        Raises:
            ValueError: The state does not fit the type.
        """
        return _convert(self.state, state_type, "state", is_result=True)

    def answer_as(self, answer_type: TypeForm[Result]) -> Result | None:
        """Converts ``answer``, which arrives as plain JSON.

        Args:
            answer_type: The answer's type, such as the dataclass that ``Ask`` has got as its schema.

        Returns:
            The answer in that type, or None if there is no answer.

        Raises:
            ValueError: The answer does not fit the type.
        """
        return _convert(self.answer, answer_type, "answer", is_result=False)


def _convert(value: Value, annotation: TypeForm[Result], what: str, *, is_result: bool) -> Result | None:
    shape = results.shape_of(annotation, f"{what}_type", is_result=is_result)
    try:
        # After `save`, the state is the program's own object.
        return None if value is None else shape.load_payload(decode(*encode(value)))
    except Mismatch as mismatch:
        raise ValueError(f"the {what} does not fit {what}_type: {mismatch}") from None


def current_call() -> Call[Any] | None:
    """Finds the running handler's call, also from the functions and tasks that the handler has started.

    Returns:
        The call, or None outside of a handler.
    """
    reference = running_call.get(None)
    return reference() if reference and current_lease.get() else None


Handler = Callable[[Call[Any]], Any]


class Retry(Exception):
    """A handler raises this to have its call attempted again.

    Give the reason with ``raise ... from``. The worker logs that exception with the call's id, at the level ``INFO``,
    or at ``DEBUG`` with ``counts=False``. After the last attempt it logs a warning with the traceback. The caller's
    error does not have the reason.

    Calls that workers already have go on during a pause of the skill, and deadlines keep running. If ``after`` exceeds
    an hour, this call still waits for the whole time. After the pause, the skill starts with one call, and returns to
    full speed within seconds.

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

    The worker logs the error's class and text without a traceback. If the data cannot be sent, the caller gets the
    error without it, and the message says why.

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

    An exception group is retried only if each of its exceptions would be. Otherwise the caller gets the texts of the
    exceptions that are not retried, with the type and data of the first.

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
