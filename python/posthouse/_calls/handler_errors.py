"""Turns a handler's exception into the command that ends its lease."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterator

from .. import _arguments
from .._backend import frames
from .._typing.json_values import to_json
from .._typing.read_back import ERROR_DATA
from ..call import Call, HandlerError, Retry, RetryPolicy
from ..question import Ask
from .payload import encode_state
from .port import Exchange
from .questions import InvalidAnswer, ask_fields
from .request_check import InvalidRequest

logger = logging.getLogger("posthouse")

# What a caller gets of an error's text, and the largest data.
TEXT_BYTES = 8 << 10
DATA_BYTES = 64 << 10

_RETRIED = "a call of %s is retried after attempt %d: %s (call id: %s)"


def report(lease: Exchange, call: Call, raised: BaseException, policy: RetryPolicy | None, is_refusal: bool) -> None:
    """Parks, retries or fails the call. In an exception group, a final error comes first, and then the first ``Ask``.

    ``is_refusal``: the request could not be loaded, so no handler has seen it.
    """
    members = list(_flatten(raised))
    if invalid := next((one for one in members if isinstance(one, InvalidRequest)), None):
        return _report_invalid(lease, call, invalid, is_refusal)
    retries = [one for one in members if isinstance(one, Retry)]
    errors = [one for one in members if not isinstance(one, Retry | Ask)]
    final = [one for one in errors if not _is_retried(one, policy)]
    if not final and (asks := [one for one in members if isinstance(one, Ask)]):
        return _ask(lease, call, asks[0])
    if retries and not final:
        counts = bool(errors) or any(one.counts for one in retries)
        _log_retry(call, raised, counts)
        return lease.end(frames.COMMAND_RETRY, _retry_fields(retries, counts))
    first = (final or errors)[0]
    text = "; ".join(map(_describe, final or errors))
    if call.abort_code:
        logger.error("on_abort of %s has failed (call id: %s)", call.skill, call.id, exc_info=raised)
    elif final or call.is_last_attempt:
        trace = None if isinstance(raised, HandlerError) else raised.__traceback__
        logger.error(
            "a call of %s has failed (call id: %s)", call.skill, call.id, exc_info=(type(raised), raised, trace)
        )
    else:
        logger.warning(_RETRIED, call.skill, call.attempt, text, call.id)
    data = ""
    try:
        data = _encode_data(first)
    except (TypeError, ValueError, RecursionError) as problem:
        # Data that cannot be sent must not cost the caller the error itself.
        logger.error("the data of a %s is not sent to the caller: %s", type(first).__name__, problem)
        text += f" (the error's data cannot be sent: {problem})"
    fields = frames.encode_fail(
        code="too_large" if getattr(first, "code", "") == "too_large" else "",
        error_type=type(first).__name__,
        error_data=data,
        is_retryable=not final,
        is_refusal=is_refusal,
    )
    lease.end(frames.COMMAND_FAIL, fields, text.encode(errors="replace")[:TEXT_BYTES])


def _ask(lease: Exchange, call: Call, ask: Ask) -> None:
    try:
        fields = ask_fields(ask)
        form, state = encode_state(ask.state if ask.has_state else call.state)
    except Exception as error:
        # The log then shows where the handler has asked.
        error.__cause__ = ask
        return report(lease, call, error, None, is_refusal=False)
    lease.end(frames.COMMAND_ASK, fields, state, form)


def will_retry(call: Call, raised: BaseException, policy: RetryPolicy | None) -> bool:
    """Whether the call gets another attempt after this exception."""
    members = list(_flatten(raised))
    if call.is_last_attempt:
        return all(isinstance(one, Retry) and not one.counts for one in members)
    return all(isinstance(one, Retry) or _is_retried(one, policy) for one in members)


def is_question(raised: BaseException) -> bool:
    """Whether this is an ``Ask``, or a group with no other member."""
    return all(isinstance(one, Ask) for one in _flatten(raised))


def count_as_failed(call: Call) -> None:
    """Has the relay count a failure for a call whose result carries the error, as in MCP and A2A."""
    lease = call._reader.exchange
    if not lease.is_error:
        lease.is_error = True
        logger.warning("a call of %s has failed: its server reports an error (call id: %s)", call.skill, call.id)


def _retry_fields(retries: list[Retry], counts: bool) -> bytes:
    # One call's long wait must not become the pause of the whole skill.
    if pauses := [one.after for one in retries if one.pause_skill]:
        after = _arguments.limit_milliseconds(max(pauses), "after")
    else:
        after = _arguments.milliseconds(max(one.after for one in retries))
    return frames.encode_retry(after_ms=after, is_uncounted=not counts, pauses_skill=bool(pauses))


def _log_retry(call: Call, raised: BaseException, counts: bool) -> None:
    causes = [_cause(one) if isinstance(one, Retry) else one for one in _flatten(raised)]
    text = "; ".join(_describe(one) for one in causes if one is not None) or "the handler raised Retry"
    if counts and call.is_last_attempt:
        line = "a call of %s becomes a dead letter after attempt %d: %s (call id: %s)"
        logger.warning(line, call.skill, call.attempt, text, call.id, exc_info=raised)
    else:
        # Uncounted retries may repeat until the call's deadline.
        logger.log(logging.INFO if counts else logging.DEBUG, _RETRIED, call.skill, call.attempt, text, call.id)


def _cause(error: BaseException) -> BaseException | None:
    """The exception that a traceback shows before this one."""
    return error.__cause__ if error.__suppress_context__ else error.__context__


def _report_invalid(lease: Exchange, call: Call, error: InvalidRequest, is_refusal: bool) -> None:
    # The text is not logged, because a validator of the program may quote the request in it.
    if isinstance(error, InvalidAnswer):
        logger.info("an answer for %s does not fit its question's schema (call id: %s)", call.skill, call.id)
    else:
        logger.info("a request for %s does not fit its input schema (call id: %s)", call.skill, call.id)
    data = ""
    # The path into a deep request can be too long.
    with contextlib.suppress(ValueError):
        data = _encode_data(error)
    fields = frames.encode_fail(
        code=error.code, error_type=type(error).__name__, error_data=data, is_refusal=is_refusal
    )
    lease.end(frames.COMMAND_FAIL, fields, str(error).encode(errors="replace")[:TEXT_BYTES])


def _flatten(error: BaseException) -> Iterator[BaseException]:
    if isinstance(error, BaseExceptionGroup):
        for member in error.exceptions:
            yield from _flatten(member)
    else:
        yield error


def _is_retried(error: BaseException, policy: RetryPolicy | None) -> bool:
    if policy is None or not isinstance(error, Exception):
        return False
    if isinstance(policy.on, type | tuple):
        return isinstance(error, policy.on)
    try:
        return bool(policy.on(error))
    except Exception:
        logger.exception("the function of a retry policy has failed, so the call is not retried")
        return False


def _describe(error: BaseException) -> str:
    try:
        return f"{type(error).__name__}: {error}"
    except Exception:
        return type(error).__name__


def _encode_data(error: BaseException) -> str:
    if not isinstance(error, HandlerError | InvalidRequest) or error.data is None:
        return ""
    # A lone surrogate becomes its escape in JSON.
    data = to_json(error.data, ERROR_DATA).encode(errors="backslashreplace")
    if len(data) > DATA_BYTES:
        raise ValueError(f"it has more than {DATA_BYTES} bytes")
    return data.decode()
