"""Makes one POST for each call.

A request of JSON, also with files, is ``application/json``. Text is ``text/plain; charset=utf-8``, and bytes are
``application/octet-stream``. A response of ``application/json`` or ``+json`` is JSON, one of ``text/*`` is text, and
any other is bytes. Status 204 gives ``null``.

A response of ``text/event-stream``, ``application/x-ndjson`` or ``application/jsonl`` is a stream, whose lines or
events reach the caller as they arrive. An event's data is JSON if it is an object or an array, and otherwise text.
The data ``[DONE]`` ends a stream, and an event named ``error`` fails the call. The worker closes the connection when
a call is cancelled or reaches its deadline.

A response of ``application/vnd.posthouse.question+json``, or an event named ``posthouse.question``, asks the caller.
It has ``question``, and optionally ``schema`` and ``state``. The answer is a POST of
``application/vnd.posthouse.answer+json`` with ``state`` and ``answer``. Its ``Idempotency-Key`` ends in ``-1``,
``-2`` and so on.

- If the service accepts no connection, or has an untrusted certificate, the call waits until its deadline and uses
  up no attempt.
- After 429 or 503 with ``Retry-After``, the call waits that long and uses up no attempt. If that is past its
  deadline, it fails at once.
- After another 429, 502, 503 or 504, a connection that closes early, or ``--attempt-timeout``, the call is retried
  with backoff.
- Any other status outside 2xx fails the call. The error's ``data`` is the response's JSON object with ``status``
  added, and plain text becomes ``detail``. HTML, a body beyond 32 KiB and the body of a 401 are left out.

After 502, 503, 504 or no response, the worker probes the URL with ``OPTIONS``. If that fails too, or three calls
fail in a row, the skill pauses until the service answers. So three requests that always get 502 look like an outage,
for ten minutes.

A response with neither ``Content-Length`` nor chunks fails the call, unless its body is compressed, is a JSON object
or array, or ends with the event ``[DONE]``."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import AsyncGenerator

from ..._backend.frames import FORM_BYTES, FORM_JSON, FORM_TEXT
from ..._calls.payload import Value, encode
from ...call import Call, Retry, RetryPolicy
from ...question import Ask
from .breaker import Attempt, Breaker, Hold, Status, Ticket
from .headers import call_headers
from .options import Options
from .reply import (
    EVENT_STREAM,
    OUTAGE_STATUSES,
    InvalidResponse,
    Reply,
    ResponseCut,
    ServiceBusy,
    ServiceDown,
    ServiceError,
    parse_json,
)
from .service import PROBE_SECONDS, RECONNECT_SECONDS, Service

logger = logging.getLogger("posthouse")

QUESTION_TYPE = "application/vnd.posthouse.question+json"
ANSWER_TYPE = "application/vnd.posthouse.answer+json"
RETRY_POLICY = RetryPolicy(on=(ResponseCut, ServiceBusy), initial=1.0)
# An uncounted retry waits at least so long, as it can repeat until the call's deadline.
SHORTEST_PAUSE_SECONDS = 1.0
# Calls wait so long for a probe, which a busy service may answer late. The wait is a part of their attempts.
PROBE_WAIT_SECONDS = 0.5

_CONTENT_TYPES = {
    FORM_JSON: "application/json",
    FORM_TEXT: "text/plain; charset=utf-8",
    FORM_BYTES: "application/octet-stream",
}
_LINE_TYPES = ("application/x-ndjson", "application/ndjson", "application/jsonl", "application/x-jsonlines")
_LAST_EVENT = b"[DONE]"
_STATUS_LINES = {
    Status.UP: "the worker sends calls to the service again",
    Status.FAILING: "the service fails all requests, so calls wait until it answers one",
    Status.DOWN: "the service is down, so calls wait until it is up",
}


def _request(call: Call) -> tuple[dict[str, str], bytes]:
    """An answer has a key of its own, as the service would otherwise replay its question."""
    if call.state:
        _, body = encode({"state": call.state["state"], "answer": call.answer})
        own = {"content-type": ANSWER_TYPE, "idempotency-key": f"{call.id}-{call.state['questions']}"}
    else:
        form, body = encode(call.input)
        own = {"content-type": _CONTENT_TYPES[form], "idempotency-key": call.id}
    return call_headers(call) | own, body


def _question(call: Call, body: bytes) -> Ask:
    asked = parse_json(body)
    if not isinstance(asked, dict) or "question" not in asked or not isinstance(asked.get("schema"), dict | None):
        raise InvalidResponse("the service's question must be an object with 'question', and its 'schema' an object")
    questions = call.state["questions"] + 1 if call.state else 1
    return Ask(asked["question"], asked.get("schema"), {"state": asked.get("state"), "questions": questions})


def _decode(data: bytes, kind: str | None, charset: str = "utf-8") -> Value:
    """Without a kind, only an object or an array is JSON, so that the token ``42`` in a stream of text stays text."""
    if kind is None and data.lstrip().startswith((b"{", b"[")):
        with contextlib.suppress(InvalidResponse):
            return parse_json(data)
    try:
        return data if kind == "bytes" else parse_json(data) if kind == "json" else data.decode(charset)
    except (ValueError, LookupError):
        raise InvalidResponse("the service's text is not valid in its charset") from None


def _explained(text: str, problem: dict[str, Value]) -> ServiceError:
    details = [one for name in ("detail", "title", "message", "error") if isinstance(one := problem.get(name), str)]
    return ServiceError(": ".join([text, *details[:1]]), problem)


class PostSkill:
    def __init__(self, service: Service, options: Options) -> None:
        self._service = service
        self._options = options
        self._breaker = Breaker()
        self._logged_status = Status.UP
        self._probing: asyncio.Task[None] | None = None
        self._probe_awaited_until = 0.0

    async def aclose(self) -> None:
        if self._probing:
            self._probing.cancel()
            await asyncio.wait([self._probing])

    # A docstring would become the skill's description.
    async def handle(self, call: Call) -> Value:
        attempt = Attempt(call.id, call.attempt, call.is_last_attempt)
        ticket = await self._admit(attempt)
        try:
            reply = await self._send(call, ticket)
        finally:
            self._breaker.release(ticket)
            self._log_status()
        if ticket.status is Status.DOWN:
            # The trial has contradicted the last probe, and no further call may come to start the next one.
            self._start_probe(attempt)
        if reply.media_type == EVENT_STREAM:
            return self._events(call, reply)
        if reply.media_type in _LINE_TYPES:
            return self._lines(reply)
        async with contextlib.aclosing(reply):
            body = await reply.read()
        if reply.media_type == QUESTION_TYPE:
            raise _question(call, body)
        kind = self._options.result or (
            "json" if reply.is_json else "text" if reply.media_type.startswith("text/") else "bytes"
        )
        has_result = body or (reply.media_type and kind != "json" and reply.status != 204)
        result = _decode(body, kind, reply.charset) if has_result else None
        if not isinstance(result, dict | list):
            self._check_end(reply)
        return result

    async def _admit(self, attempt: Attempt) -> Ticket:
        self._start_probe(attempt)
        if self._probing and not self._probing.done():
            await asyncio.wait([self._probing], timeout=self._probe_awaited_until - time.monotonic())
        decision = self._breaker.admit(attempt, time.monotonic())
        if isinstance(decision, Hold):
            raise Retry(decision.seconds, counts=False, pause_skill=decision.pauses_skill)
        return decision

    def _start_probe(self, attempt: Attempt) -> None:
        if (self._probing is None or self._probing.done()) and self._breaker.start_probe(attempt, time.monotonic()):
            self._probing = asyncio.create_task(self._probe())
            self._probe_awaited_until = time.monotonic() + PROBE_WAIT_SECONDS

    async def _probe(self) -> None:
        """OPTIONS is a safe method that no cache answers (RFC 9110). A refusal, such as 405, shows the service too."""
        try:
            async with asyncio.timeout(PROBE_SECONDS):
                reply = await self._service.send("OPTIONS", {}, wait_seconds=0)
            await reply.aclose()
        except TimeoutError:
            # The service may only be busy.
            return
        except ServiceDown:
            self._breaker.port_closed()
        except ResponseCut:
            self._breaker.probe_failed(time.monotonic())
        else:
            if reply.status in OUTAGE_STATUSES:
                self._breaker.probe_failed(time.monotonic())
            else:
                self._breaker.probe_passed()
        self._log_status()

    def _log_status(self) -> None:
        if (status := self._breaker.status) is not self._logged_status:
            logger.log(logging.INFO if status is Status.UP else logging.WARNING, _STATUS_LINES[status])
            self._logged_status = status

    async def _send(self, call: Call, ticket: Ticket) -> Reply:
        """Returns a successful response, or raises the exception that ends the attempt."""
        try:
            # The short wait holds the slot, so that a backlog does not spin through the relay.
            reply = await self._service.send("POST", *_request(call), wait_seconds=RECONNECT_SECONDS)
        except ServiceDown as error:
            self._breaker.port_closed()
            raise Retry(SHORTEST_PAUSE_SECONDS, counts=False) from error
        except ResponseCut as error:
            if pause := self._breaker.failed(ticket, time.monotonic()):
                raise Retry(pause, counts=False) from error
            raise
        if reply.status in OUTAGE_STATUSES:
            pause = self._breaker.failed(ticket, time.monotonic(), reply.retry_after, reply.is_deferred)
        else:
            self._breaker.answered(ticket, time.monotonic())
            # The limit behind a 429 may be one caller's, so the skill's other calls go on.
            pause = max(reply.retry_after or 0, SHORTEST_PAUSE_SECONDS) if reply.is_deferred else None
        if reply.is_success:
            return reply
        async with contextlib.aclosing(reply):
            raise await self._failure(call, reply, pause)

    async def _failure(self, call: Call, reply: Reply, uncounted_pause: float | None) -> Exception:
        error = await self._service.error_of(reply)
        if isinstance(error, ServiceBusy | ResponseCut):
            asked = reply.retry_after
            if asked is None or asked < call.deadline - time.monotonic():
                if uncounted_pause:
                    return Retry(uncounted_pause, counts=False)
                return Retry(asked) if asked and not call.is_last_attempt else error
            error.data["retry_after"] = asked
        logger.warning("%s (call id: %s)", error, call.id)
        return _explained(str(error), error.data)

    def _check_end(self, reply: Reply) -> None:
        if not (reply.is_framed or self._options.allow_unframed):
            raise InvalidResponse(
                "the service's response may be cut short, as it has neither Content-Length nor chunked encoding "
                "(--allow-unframed accepts that)"
            )

    async def _lines(self, reply: Reply) -> AsyncGenerator[Value, None]:
        async with contextlib.aclosing(reply), contextlib.aclosing(reply.lines()) as lines:
            async for line in lines:
                if line.strip():
                    yield _decode(line, self._options.result or "json")
        self._check_end(reply)

    async def _events(self, call: Call, reply: Reply) -> AsyncGenerator[Value, None]:
        async with contextlib.aclosing(reply), contextlib.aclosing(reply.events()) as events:
            async for name, data in events:
                if name == "error":
                    raise _explained("the service has sent an error", self._service.problem(_decode(data, None)))
                if name == "posthouse.question":
                    raise _question(call, data)
                if data == _LAST_EVENT:
                    return
                yield _decode(data, self._options.result)
        self._check_end(reply)
