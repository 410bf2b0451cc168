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
