"""Makes one POST for each call."""

from __future__ import annotations

import contextlib
import logging
import time
from collections.abc import AsyncGenerator

from ..._backend.frames import FORM_BYTES, FORM_JSON, FORM_TEXT
from ..._calls.payload import Value, encode
from ...call import Call, Retry, RetryPolicy
from ...question import Ask
from .headers import call_headers
from .options import Options
from .reply import EVENT_STREAM, InvalidResponse, Reply, ResponseCut, ServiceBusy, ServiceDown, ServiceError, parse_json
from .service import RECONNECT_SECONDS, Service

logger = logging.getLogger("posthouse")

QUESTION_TYPE = "application/vnd.posthouse.question+json"
ANSWER_TYPE = "application/vnd.posthouse.answer+json"
RETRY_POLICY = RetryPolicy(on=(ResponseCut, ServiceBusy), initial=1.0)
# An uncounted retry waits at least so long, as it can repeat until the call's deadline.
SHORTEST_PAUSE_SECONDS = 1.0

_CONTENT_TYPES = {
    FORM_JSON: "application/json",
    FORM_TEXT: "text/plain; charset=utf-8",
    FORM_BYTES: "application/octet-stream",
}
_LINE_TYPES = ("application/x-ndjson", "application/ndjson", "application/jsonl", "application/x-jsonlines")
_LAST_EVENT = b"[DONE]"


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

    # A docstring would become the skill's description.
    async def handle(self, call: Call) -> Value:
        try:
            # The short wait holds the slot, so that a backlog does not spin through the relay.
            reply = await self._service.send("POST", *_request(call), wait_seconds=RECONNECT_SECONDS)
        except ServiceDown as error:
            raise Retry(SHORTEST_PAUSE_SECONDS, counts=False) from error
        if reply.is_success and reply.media_type == EVENT_STREAM:
            return self._events(call, reply)
        if reply.is_success and reply.media_type in _LINE_TYPES:
            return self._lines(reply)
        async with contextlib.aclosing(reply):
            if not reply.is_success:
                raise await self._failure(call, reply)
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

    async def _failure(self, call: Call, reply: Reply) -> Exception:
        error = await self._service.error_of(reply)
        if isinstance(error, ServiceBusy):
            if (pause := reply.retry_after) is None:
                return error
            if pause < call.deadline - time.monotonic():
                # The service's limit may be one caller's, so the skill's other calls go on.
                return Retry(max(pause, SHORTEST_PAUSE_SECONDS), counts=False)
            error.data["retry_after"] = pause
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
