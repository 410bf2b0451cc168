"""Errors as the problem details of RFC 9457.

An error is a JSON object (RFC 9457) with one of these values in ``code``:

- ``bad_request`` (400, 415): The body, a header or the query is malformed.
- ``not_found`` (404): The skill is not offered, or this user has no such job.
- ``job_running``, ``job_asking`` (409): The job goes on, and ``job`` has its status. With ``respond-async``, the
  status is 202.
- ``cancelled``, ``question_closed`` (409): The job was cancelled, or the question has an answer.
- ``too_large`` (413): The request exceeds a limit.
- ``invalid_request`` (422): The request or the answer does not fit its schema. ``data.path`` names the field.
- ``key_reused`` (422): The key belongs to a request with another body.
- ``call_failed``, ``dead_letter`` (424): The handler has failed. ``error_type`` and ``data`` are those of its error.
  The status is below 500, because clients and proxies would otherwise repeat the call.
- ``overloaded``, ``rate_limited``, ``unavailable`` and others (429, 503): Repeat the request after ``Retry-After``.
- ``invalid_result``, ``result_too_large``, ``result_unread`` (502): The skill has run, but its result cannot be
  passed on.
- Any other code with 502: The gateway cannot call the skill, as with an expired credential. Its log has the cause.
- ``timeout`` (504): The deadline has passed, and the skill may have run.
- ``unconfirmed`` (504): The relay does not answer, and may have stored the job at ``Location``."""

from __future__ import annotations

import http
import json
import logging
import math
import time
from collections.abc import Awaitable, Mapping
from typing import TypeVar

from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from ..._calls.payload import Value
from ...errors import CallError, PosthouseError

logger = logging.getLogger("posthouse")

MEDIA_TYPE = "application/problem+json"
# The log has each code of a hidden error at most once in so many seconds.
LOG_SECONDS = 10.0

# These errors are about the user's own call, so the user gets their texts. A handler's failure is final, and clients
# and proxies repeat a request after a status from 500 on.
_OF_THE_CALL = {
    "bad_request": 400,
    "not_found": 404,
    "cancelled": 409,
    "question_closed": 409,
    "too_large": 413,
    "invalid_request": 422,
    "key_reused": 422,
    "call_failed": 424,
    "dead_letter": 424,
    "worker_gone": 424,
    "invalid_result": 502,
    "result_unread": 502,
    "overloaded": 503,
}
# The texts of all other errors can name the relay's address or the gateway's credential, so only the log has them.
_UNAVAILABLE = 503, "the relay cannot accept this request at the moment"
_LATE = 504, "the call has not ended in time, and the skill may have run"
_OF_THE_GATEWAY = {
    "quota_exceeded": (429, "the gateway's tenant has used up a quota"),
    "rate_limited": (429, "the gateway has reached its rate limit at the relay"),
    "call_lost": (502, "the relay has lost the call, and the skill may have run"),
    **dict.fromkeys(("closed", "disk_full", "draining", "stalled", "unavailable", "unreachable"), _UNAVAILABLE),
    **dict.fromkeys(("attempt_timeout", "deadline_exceeded", "timeout"), _LATE),
}
_OTHER = 502, "the gateway cannot call the skill: its operator finds the cause in the gateway's log"

_next_log: dict[str, float] = {}

_Reply = TypeVar("_Reply")


class Problem(Exception):
    """A route raises or returns this response. Members whose value is None are left out."""

    def __init__(
        self, status: int, code: str, detail: str, headers: Mapping[str, str] | None = None, **members: Value
    ) -> None:
        super().__init__(detail)
        self.status = status
        self.code = code
        self.detail = detail
        self.headers = dict(headers or {})
        self.members = members

    @classmethod
    def of(cls, error: PosthouseError) -> Problem:
        """The problem for an error of the SDK. Its ``detail`` is fit for a user in any protocol."""
        if status := _OF_THE_CALL.get(error.code):
            # A remedy is for operators.
            detail = str(error).removeprefix("runtime error: ").removesuffix(f" ({error.remedy})")
        else:
            status, detail = _OF_THE_GATEWAY.get(error.code, _OTHER)
            _log_hidden(error)
        problem = cls(status, error.code, detail, call_id=error.call_id)
        if isinstance(error, CallError):
            problem.members |= {"error_type": error.type or None, "data": error.data}
        if status in (429, 503):
            usual = 60 if error.code == "quota_exceeded" else 1
            problem.headers["Retry-After"] = str(math.ceil(error.retry_after or usual))
        return problem

    def document(self) -> dict[str, Value]:
        """The type is the default one, ``about:blank``, and ``code`` tells the problems of one status apart."""
        members = {name: value for name, value in self.members.items() if value is not None}
        title = http.HTTPStatus(self.status).phrase
        return {"title": title, "status": self.status, "code": self.code, "detail": self.detail, **members}

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        body = json.dumps(self.document()) + "\n"
        await Response(body, self.status, {"Cache-Control": "no-store", **self.headers}, MEDIA_TYPE)(
            scope, receive, send
        )


async def from_relay(request: Awaitable[_Reply]) -> _Reply:
    """Awaits a request that is safe to repeat. The request's timeout must not read as the job's own, which is final."""
    try:
        return await request
    except PosthouseError as error:
        if error.code == "timeout":
            error.code = "unavailable"
        raise


def _log_hidden(error: PosthouseError) -> None:
    if (now := time.monotonic()) >= _next_log.get(error.code, 0.0):
        # A peer can send any code.
        if len(_next_log) > len(_OF_THE_GATEWAY):
            _next_log.clear()
        _next_log[error.code] = now + LOG_SECONDS
        logger.warning(
            "a request has failed with %r: %r (call id: %s)", error.code, str(error), error.call_id or "none"
        )
