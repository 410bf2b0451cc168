"""Turns a handler's exception into the command that ends its lease."""

from __future__ import annotations

import logging
from collections.abc import Iterator

from . import _arguments, _frames
from ._json_values import UNICODE, to_json
from ._port import Exchange
from ._request_check import InvalidRequest
from .call import Call, HandlerError, Retry, RetryPolicy

logger = logging.getLogger("posthouse")

# What a caller gets of an error's text, and the largest data.
TEXT_BYTES = 8 << 10
DATA_BYTES = 64 << 10

_RETRIED = "a call of %s is retried after attempt %d: %s (call id: %s)"


def report(lease: Exchange, call: Call, raised: BaseException, policy: RetryPolicy | None) -> None:
    """Retries or fails the call. An exception group is retried only if each of its members would be."""
    members = list(_flatten(raised))
    if invalid := next((one for one in members if isinstance(one, InvalidRequest)), None):
        return _refuse(lease, call, invalid)
    retries = [one for one in members if isinstance(one, Retry)]
    errors = [one for one in members if not isinstance(one, Retry)]
    final = [one for one in errors if not _is_retried(one, policy)]
    if retries and not final:
        after = _arguments.milliseconds(max(one.after for one in retries))
        counts = bool(errors) or any(one.counts for one in retries)
        _log_retry(call, raised, counts)
        lease.end(_frames.COMMAND_RETRY, _frames.encode_retry(after_ms=after, is_uncounted=not counts))
        return
    first = (final or errors)[0]
    text = "; ".join(map(_describe, final or errors))
    if final or call.is_last_attempt:
        trace = None if isinstance(raised, HandlerError) else raised.__traceback__
        logger.error(
            "a call of %s has failed (call id: %s)", call.skill, call.id, exc_info=(type(raised), raised, trace)
        )
    else:
        logger.warning(_RETRIED, call.skill, call.attempt, text, call.id)
    fields = _frames.encode_fail(
        code="too_large" if getattr(first, "code", "") == "too_large" else "",
        error_type=type(first).__name__,
        error_data=_encode_data(first),
        is_retryable=not final,
    )
    lease.end(_frames.COMMAND_FAIL, fields, text.encode(errors="replace")[:TEXT_BYTES])


def count_as_failed(call: Call) -> None:
    """Has the relay count a failure for a call whose result carries the error, as in MCP and A2A."""
    lease = call._reader.exchange
    if not lease.is_error:
        lease.is_error = True
        logger.warning("a call of %s has failed: its server reports an error (call id: %s)", call.skill, call.id)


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


def _refuse(lease: Exchange, call: Call, error: InvalidRequest) -> None:
    # The text is not logged, because a validator of the program may quote the request in it.
    logger.info("a request for %s does not fit its input schema (call id: %s)", call.skill, call.id)
    fields = _frames.encode_fail(code=error.code, error_type=type(error).__name__, error_data=_encode_data(error))
    lease.end(_frames.COMMAND_FAIL, fields, str(error).encode(errors="replace")[:TEXT_BYTES])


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
    """The error's data as JSON. Data that cannot be sent must not cost the caller the error itself."""
    if not isinstance(error, HandlerError | InvalidRequest) or error.data is None:
        return ""
    try:
        text = to_json(error.data, UNICODE)
        if len(text.encode()) > DATA_BYTES:
            raise ValueError(f"it has more than {DATA_BYTES} bytes")
    except (TypeError, ValueError, RecursionError) as problem:
        logger.error("the data of a %s is not sent to the caller: %s", type(error).__name__, problem)
        return ""
    return text
