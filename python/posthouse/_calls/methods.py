"""The methods ``call``, ``stream`` and ``submit``, which agents and their sessions share."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterator

from .._agent.search import name_to_call
from .._typing import results
from .._typing.type_variables import UNTYPED, Result, TypeForm
from ..catalogue import FoundSkill
from ..handle import BlockingCallHandle, CallHandle
from ..question import QuestionHandler
from .calls import CallOptions, Calls, plain_options
from .payload import Value
from .pin import WorkerPin
from .threads import iterate_blocking, run_blocking

CALL_SECONDS = 60.0
SUBMIT_SECONDS = 3_600.0
_NUMBERS = (int, float)


class _HasCalls:
    # Only a session has a pin.
    _pin: WorkerPin | None = None

    @property
    def _calls(self) -> Calls:
        raise NotImplementedError

    def _options(
        self,
        timeout: float | None,
        key: str | None,
        wait: float | None,
        affinity: str | None,
        group: str | None,
        strict_key: bool,
        attempts: int | None,
        on_question: QuestionHandler | None,
        worker: str | None,
        control: bool,
        user: str | None,
    ) -> CallOptions:
        if (
            (key is None and wait is None and affinity is None and group is None and attempts is None)
            and (on_question is None and worker is None and user is None and self._pin is None)
            and not (strict_key or control)
            and type(timeout) in _NUMBERS
        ):
            return plain_options(timeout)
        options = CallOptions(timeout, key, wait, affinity, group, strict_key, 0.0, attempts)
        options.on_question = on_question
        options.route(worker, control, self._pin)
        options.act_for(user)
        return options


async def _submit(calls: Calls, skill: str | FoundSkill, request: Value, options: CallOptions) -> CallHandle:
    key, call_id = await calls.store(skill, request, options)
    return CallHandle(calls, name_to_call(skill), key, call_id, options.pin, options.user or None)


class CallMethods(_HasCalls):
    async def call(
        self,
        skill: str | FoundSkill,
        request: Value = None,
        *,
        timeout: float | None = CALL_SECONDS,
        key: str | None = None,
        wait: float | None = None,
        affinity: str | None = None,
        group: str | None = None,
        strict_key: bool = False,
        attempts: int | None = None,
        result_type: TypeForm[Result] = UNTYPED,
        on_question: QuestionHandler | None = None,
        worker: str | None = None,
        control: bool = False,
        user: str | None = None,
    ) -> Result:
        """Calls a skill, and waits for its result.

        A request that would arrive as another value raises ``TypeError`` or ``ValueError``, with the field's name. If
        only the receiver can tell, the call fails with ``invalid_request``. These values are refused:

        - NaN and infinity. Send None or a string.
        - Two keys that are the same in JSON, such as ``1`` and ``"1"``.
        - An integer that a ``float`` annotation would round.
        - An instance of a subclass with further fields, in a field that names its base. Name the subclasses in a union.
        - A ``SecretStr``, which pydantic writes as asterisks. Add a ``field_serializer`` that returns its value.

        In a request, an instance must also equal what its own class reads from its JSON. So a field must not change
        through ``exclude=True``, ``init=False``, a serializer or a validator, and a ``date`` in a field of
        ``str | date`` is refused. Fields with ``compare=False``, and excluded fields that you have not set, are not
        compared. This check can run the class's validators and ``__post_init__`` once more in the sender. To send such
        JSON on purpose, pass ``model.model_dump(mode="json", by_alias=True)`` or ``dataclasses.asdict(value)``.

        In a result, a progress report or an error's data, the class decides what callers see: excluded fields stay
        behind, serializers apply, and a caller without ``result_type`` gets a secret's asterisks. A caller with
        ``result_type`` gets the default of an excluded field, runs the validators again, and reads a date in
        ``str | date`` as a string. An unsupported ``result_type`` raises ``TypeError`` before anything is sent.

        An affinity key or a group has up to 1 KiB, and is scoped to this agent's name, secret and ``user``. The relay
        sees only keyed hashes of these keys and of the user. A queue remembers the workers of 100,000 keys, each for a
        day after its last use. In a group, a later call can overtake a request from a file or an iterator, which
        arrives no earlier than its first part. A handler that keeps running after its cancellation can overlap with the
        group's next call.

        Inside a handler, a call without a key ends no later than the handler's own call, and is cancelled with it. A
        call that begins after the cancellation, as in a ``finally`` block, is independent. The SDK finds the handler
        through a context variable, so run a thread of your own with ``contextvars.copy_context().run``. A call below
        more than 64 handlers fails with the type ``TooDeep``, which stops agents that call each other in a circle.
        Children count too, whereas ``submit`` begins again at zero.

        A handler's call to its own skill goes to the front of the queue. It fails with ``no_free_slot`` within about a
        second if waiting handlers use all of the skill's ``concurrency``, or if it is in the handler's own group. A
        cycle through several skills is not detected, and nor is a handler that waits for a job which it has submitted
        to its own skill. Both last until the deadline.

        Args:
            skill: ``tenant/skill``, ``skill`` in the agent's own tenant, or a result of ``search``.
            request: Bytes, text, a value of JSON, a dataclass or a model. Iterators and open files go in parts.
            timeout: Seconds until the call's deadline. None is the maximum, 7 days. More is cut with a warning.
            key: An idempotency key. Calls with one key are one call, which goes on without its caller.
            wait: Seconds that this program waits. None waits until the deadline.
            affinity: Calls with one affinity key go to the same worker while that is healthy.
            group: Calls of one group go to the same worker, and run one at a time, in order.
            strict_key: Whether it is an error if the key was used for another request.
            attempts: This call's own limit of attempts. It can only lower the skill's.
            result_type: The type that the result is checked against and converted to, such as a dataclass.
            on_question: A function, plain or async, that returns the answer to a ``Question``. The deadline runs
                meanwhile. Without a function, a question fails the call with the type ``Unanswerable``.
            worker: The address of the only worker that may run the call. If it is gone, the error is ``worker_gone``.
            control: Whether the call takes one of the worker's ``control_slots``, so that it need not wait for others.
            user: The user for whom this agent calls. Users take turns, and each has its own keys and groups.

        Returns:
            The result. That of a handler that yields is the list of its parts.

        Raises:
            CallError: The handler has raised, the call is a dead letter, or the request or the result does not fit
                its type (``invalid_request``, ``invalid_result``). Or the skill's backlog is full (``overloaded``).
            TransportError: The deadline or the wait has passed (``timeout``).
            AuthError: This agent may not call the skill.
        """
        load = results.loader(result_type)
        options = self._options(
            timeout, key, wait, affinity, group, strict_key, attempts, on_question, worker, control, user
        )
        return (await self._calls.deliver(skill, request, options)).load(load)

    def stream(
        self,
        skill: str | FoundSkill,
        request: Value = None,
        *,
        timeout: float | None = CALL_SECONDS,
        key: str | None = None,
        wait: float | None = None,
        affinity: str | None = None,
        group: str | None = None,
        strict_key: bool = False,
        attempts: int | None = None,
        result_type: TypeForm[Result] = UNTYPED,
        on_question: QuestionHandler | None = None,
        worker: str | None = None,
        control: bool = False,
        user: str | None = None,
    ) -> AsyncGenerator[Result, None]:
        """Calls a skill, and reads its result part by part.

        Closing the stream cancels a call without a key. A part of more than 4 MiB of bytes arrives as several parts,
        whereas text and JSON are never split.

        If the program stops reading a call without a key, the handler's ``yield`` waits once it is about 10 MiB ahead,
        and the handler still counts against ``concurrency``. It waits only until half of the call's remaining
        ``timeout``, or of the skill's ``attempt_timeout``, has passed, or until its worker is stopping. The relay then
        stores the rest of the result. The wait counts against both timeouts, so allow twice the handler's own time if
        readers may be slow.

        A part leaves the worker at once, unless it follows another within 5 ms. Such parts of up to 1 KiB wait up to 5
        ms, and travel as a bundle, which counts as one message in the tenant's usage. An async handler that blocks the
        event loop holds up the end of such a burst, so put blocking code into a plain generator.

        The parts of a call with a key stay stored, so from the 17th part on they wait longer for a bundle of up to 32.
        With a reader, they wait up to 40 ms. Without one, they wait up to a second, or until a reader comes, the
        handler reports progress, or it yields nothing for 200 ms. After a crash or a cancellation, the stored result
        lacks the parts that were still waiting.

        Args:
            skill: ``tenant/skill``, ``skill`` in the agent's own tenant, or a result of ``search``.
            request: Bytes, text, a value of JSON, a dataclass or a model. Iterators and open files go in parts.
            timeout: Seconds until the call's deadline. None is the maximum, 7 days. More is cut with a warning.
            key: An idempotency key. Calls with one key are one call, which goes on without its caller.
            wait: Seconds that this program waits. None waits until the deadline.
            affinity: Calls with one affinity key go to the same worker while that is healthy.
            group: Calls of one group go to the same worker, and run one at a time, in order.
            strict_key: Whether it is an error if the key was used for another request.
            attempts: This call's own limit of attempts. It can only lower the skill's.
            result_type: The type that each part is checked against and converted to, such as a dataclass.
            on_question: A function, plain or async, that returns the answer to a ``Question``. The deadline runs
                meanwhile. Without a function, a question fails the call with the type ``Unanswerable``.
            worker: The address of the only worker that may run the call. If it is gone, the error is ``worker_gone``.
            control: Whether the call takes one of the worker's ``control_slots``, so that it need not wait for others.
            user: The user for whom this agent calls. Users take turns, and each has its own keys and groups.

        Returns:
            The parts as they come. The call begins when the first is asked for.

        Raises:
            CallError: As for ``call``, or a later attempt has yielded other parts (``stream_diverged``).
            TransportError: The deadline or the wait has passed (``timeout``).
            AuthError: This agent may not call the skill.
        """
        options = self._options(
            timeout, key, wait, affinity, group, strict_key, attempts, on_question, worker, control, user
        )
        return self._calls.stream(skill, request, options, results.loader(result_type))

    async def submit(
        self,
        skill: str | FoundSkill,
        request: Value = None,
        *,
        key: str | None = None,
        timeout: float | None = SUBMIT_SECONDS,
        wait: float | None = CALL_SECONDS,
        delay: float = 0.0,
        affinity: str | None = None,
        group: str | None = None,
        strict_key: bool = False,
        attempts: int | None = None,
        questions: bool = True,
        worker: str | None = None,
        control: bool = False,
        user: str | None = None,
    ) -> CallHandle:
        """Stores a call at the relay, where it goes on without this program.

        No worker has to be running. But one must have served the skill before, because the request is encrypted to the
        skill's key. ``timeout=None`` gives the maximum, a longer time is cut with a warning, and a negative time counts
        as 0.

        Args:
            skill: ``tenant/skill``, ``skill`` in the agent's own tenant, or a result of ``search``.
            request: Bytes, text, a value of JSON, a dataclass or a model. Iterators and open files go in parts.
            key: The idempotency key, by which ``handle`` finds the call again. None makes a random one.
            timeout: Seconds from the end of the delay until the call's deadline. Both together are at most 7 days.
            wait: Seconds to wait for the relay to store the request, or the next piece of a large one.
            delay: Seconds before the call may run.
            affinity: Calls with one affinity key go to the same worker while that is healthy.
            group: Calls of one group go to the same worker, and run one at a time, in order.
            strict_key: Whether it is an error if the key was used for another request.
            attempts: This call's own limit of attempts. It can only lower the skill's.
            questions: Whether the call may wait for ``CallHandle.answer``. Otherwise a question fails it.
            worker: The address of the only worker that may run the call. If it is gone, the error is ``worker_gone``.
            control: Whether the call takes one of the worker's ``control_slots``, so that it need not wait for others.
            user: The user for whom this agent calls. Users take turns, and each has its own keys and groups.

        Returns:
            The call's handle, once the relay has stored the request.

        Raises:
            CallError: With ``strict_key``, the key belongs to another request (``key_reused``). Or the skill's
                backlog is full (``overloaded``).
            TransportError: The wait has passed. The call may be stored, so repeat it with the error's ``key``.
            AuthError: This agent may not call the skill.
        """
        options = CallOptions(timeout, key, wait, affinity, group, strict_key, delay, attempts)
        options.answers_questions = questions
        options.route(worker, control, self._pin)
        options.act_for(user)
        return await _submit(self._calls, skill, request, options)


class BlockingCallMethods(_HasCalls):
    def call(
        self,
        skill: str | FoundSkill,
        request: Value = None,
        *,
        timeout: float | None = CALL_SECONDS,
        key: str | None = None,
        wait: float | None = None,
        affinity: str | None = None,
        group: str | None = None,
        strict_key: bool = False,
        attempts: int | None = None,
        result_type: TypeForm[Result] = UNTYPED,
        on_question: QuestionHandler | None = None,
        worker: str | None = None,
        control: bool = False,
        user: str | None = None,
    ) -> Result:
        """Calls a skill, and waits for its result.

        Args:
            skill: ``tenant/skill``, ``skill`` in the agent's own tenant, or a result of ``search``.
            request: Bytes, text, a value of JSON, a dataclass or a model. Iterators and open files go in parts.
            timeout: Seconds until the call's deadline. None is the maximum, 7 days. More is cut with a warning.
            key: An idempotency key. Calls with one key are one call, which goes on without its caller.
            wait: Seconds that this program waits. None waits until the deadline.
            affinity: Calls with one affinity key go to the same worker while that is healthy.
            group: Calls of one group go to the same worker, and run one at a time, in order.
            strict_key: Whether it is an error if the key was used for another request.
            attempts: This call's own limit of attempts. It can only lower the skill's.
            result_type: The type that the result is checked against and converted to, such as a dataclass.
            on_question: A function, plain or async, that returns the answer to a ``Question``. The deadline runs
                meanwhile. Without a function, a question fails the call with the type ``Unanswerable``.
            worker: The address of the only worker that may run the call. If it is gone, the error is ``worker_gone``.
            control: Whether the call takes one of the worker's ``control_slots``, so that it need not wait for others.
            user: The user for whom this agent calls. Users take turns, and each has its own keys and groups.

        Returns:
            The result. That of a handler that yields is the list of its parts.

        Raises:
            CallError: The handler has raised, the call is a dead letter, or the request or the result does not fit
                its type (``invalid_request``, ``invalid_result``). Or the skill's backlog is full (``overloaded``).
            TransportError: The deadline or the wait has passed (``timeout``).
            AuthError: This agent may not call the skill.
        """
        options = self._options(
            timeout, key, wait, affinity, group, strict_key, attempts, on_question, worker, control, user
        )
        load = results.loader(result_type)
        return run_blocking(self._calls.deliver(skill, request, options)).load(load)

    def stream(
        self,
        skill: str | FoundSkill,
        request: Value = None,
        *,
        timeout: float | None = CALL_SECONDS,
        key: str | None = None,
        wait: float | None = None,
        affinity: str | None = None,
        group: str | None = None,
        strict_key: bool = False,
        attempts: int | None = None,
        result_type: TypeForm[Result] = UNTYPED,
        on_question: QuestionHandler | None = None,
        worker: str | None = None,
        control: bool = False,
        user: str | None = None,
    ) -> Iterator[Result]:
        """Calls a skill, and reads its result part by part.

        Args:
            skill: ``tenant/skill``, ``skill`` in the agent's own tenant, or a result of ``search``.
            request: Bytes, text, a value of JSON, a dataclass or a model. Iterators and open files go in parts.
            timeout: Seconds until the call's deadline. None is the maximum, 7 days. More is cut with a warning.
            key: An idempotency key. Calls with one key are one call, which goes on without its caller.
            wait: Seconds that this program waits. None waits until the deadline.
            affinity: Calls with one affinity key go to the same worker while that is healthy.
            group: Calls of one group go to the same worker, and run one at a time, in order.
            strict_key: Whether it is an error if the key was used for another request.
            attempts: This call's own limit of attempts. It can only lower the skill's.
            result_type: The type that each part is checked against and converted to, such as a dataclass.
            on_question: A function, plain or async, that returns the answer to a ``Question``. The deadline runs
                meanwhile. Without a function, a question fails the call with the type ``Unanswerable``.
            worker: The address of the only worker that may run the call. If it is gone, the error is ``worker_gone``.
            control: Whether the call takes one of the worker's ``control_slots``, so that it need not wait for others.
            user: The user for whom this agent calls. Users take turns, and each has its own keys and groups.

        Yields:
            The parts as they come. The call begins when the first is asked for.

        Raises:
            CallError: As for ``call``, or a later attempt has yielded other parts (``stream_diverged``).
            TransportError: The deadline or the wait has passed (``timeout``).
            AuthError: This agent may not call the skill.
        """
        options = self._options(
            timeout, key, wait, affinity, group, strict_key, attempts, on_question, worker, control, user
        )
        yield from iterate_blocking(self._calls.stream(skill, request, options, results.loader(result_type)))

    def submit(
        self,
        skill: str | FoundSkill,
        request: Value = None,
        *,
        key: str | None = None,
        timeout: float | None = SUBMIT_SECONDS,
        wait: float | None = CALL_SECONDS,
        delay: float = 0.0,
        affinity: str | None = None,
        group: str | None = None,
        strict_key: bool = False,
        attempts: int | None = None,
        questions: bool = True,
        worker: str | None = None,
        control: bool = False,
        user: str | None = None,
    ) -> BlockingCallHandle:
        """Stores a call at the relay, where it goes on without this program.

        Args:
            skill: ``tenant/skill``, ``skill`` in the agent's own tenant, or a result of ``search``.
            request: Bytes, text, a value of JSON, a dataclass or a model. Iterators and open files go in parts.
            key: The idempotency key, by which ``handle`` finds the call again. None makes a random one.
            timeout: Seconds from the end of the delay until the call's deadline. Both together are at most 7 days.
            wait: Seconds to wait for the relay to store the request, or the next piece of a large one.
            delay: Seconds before the call may run.
            affinity: Calls with one affinity key go to the same worker while that is healthy.
            group: Calls of one group go to the same worker, and run one at a time, in order.
            strict_key: Whether it is an error if the key was used for another request.
            attempts: This call's own limit of attempts. It can only lower the skill's.
            questions: Whether the call may wait for ``CallHandle.answer``. Otherwise a question fails it.
            worker: The address of the only worker that may run the call. If it is gone, the error is ``worker_gone``.
            control: Whether the call takes one of the worker's ``control_slots``, so that it need not wait for others.
            user: The user for whom this agent calls. Users take turns, and each has its own keys and groups.

        Returns:
            The call's handle, once the relay has stored the request.

        Raises:
            CallError: With ``strict_key``, the key belongs to another request (``key_reused``). Or the skill's
                backlog is full (``overloaded``).
            TransportError: The wait has passed. The call may be stored, so repeat it with the error's ``key``.
            AuthError: This agent may not call the skill.
        """
        options = CallOptions(timeout, key, wait, affinity, group, strict_key, delay, attempts)
        options.answers_questions = questions
        options.route(worker, control, self._pin)
        options.act_for(user)
        return BlockingCallHandle(run_blocking(_submit(self._calls, skill, request, options)))
