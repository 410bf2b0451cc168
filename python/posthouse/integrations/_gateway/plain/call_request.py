"""Reads a request's body, headers and query. Every refusal is a ``Problem``, and comes before a call begins.

The ``Content-Type`` decides what the handler gets. ``application/json`` gives the value, with files in their JSON
form, and ``null`` for an empty body. ``text/*`` gives text, and any other type gives bytes. A form, or a body
without a type, is refused with 415. JSON is checked but not encoded again, so its numbers keep all digits.

- ``Idempotency-Key`` has up to 255 characters, and is valid for one user and one skill. A repeated key gets its
  job's outcome, even a timeout, for the skill's ``keep`` time. A refusal, or a timeout before any handler has
  started, leaves the key free.
- ``Prefer: wait=N`` waits N seconds, up to 600. With ``respond-async``, the status is 202 only if the result comes
  later.
- ``traceparent`` and ``tracestate`` reach the handler. No other header does.
- ``?timeout=N`` is the call's deadline in seconds. The default is ``--timeout`` for a job, and the wait for another
  call.
- ``?delay=N`` is the number of seconds before a job may run, up to ``--timeout``.
- ``?group=KEY`` or ``?affinity=KEY`` is the call's group or affinity key. The handler sees a hash of the user and
  the key."""

from __future__ import annotations

import hashlib
import json
import re
from dataclasses import dataclass
from typing import NoReturn

from starlette.requests import Request

from ...._backend.frames import FORM_BYTES, FORM_JSON, FORM_TEXT
from ...._calls.payload import Encoded, Value
from ..options import LONGEST_WAIT_SECONDS
from ..problems import Problem

KEY_CHARACTERS = 255
PARAMETERS = ("timeout", "delay", "group", "affinity")
JSON = "application/json"
TEXT = "text/plain"
BYTES = "application/octet-stream"

# Python has further codecs, of which some take quadratic time.
_CHARSETS = ("utf-8", "utf8", "utf-16", "utf-16le", "utf-16be", "us-ascii", "iso-8859-1", "windows-1252")
_FORMS = ("application/x-www-form-urlencoded", "multipart/form-data")


def bad_request(detail: str) -> Problem:
    return Problem(400, "bad_request", detail)


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not JSON")


def check_json(text: str) -> Value:
    """Returns the value with stand-ins for its numbers and objects. Raises ``ValueError`` unless it is strict JSON."""
    try:
        return _CHECKER.decode(text)
    except RecursionError:
        raise ValueError("it is nested too deeply") from None


_CHECKER = json.JSONDecoder(parse_int=len, parse_float=len, parse_constant=_refuse_constant, object_hook=len)


def json_text(body: bytes) -> tuple[str, Value]:
    """Returns the text, and what ``check_json`` does. The body may have a byte order mark, or be UTF-16."""
    try:
        text = body.decode(json.detect_encoding(body))
        return text, check_json(text)
    except ValueError as error:
        raise bad_request(f"the body is not JSON: {error}") from None


def _plain_text(body: bytes, parameters: str) -> str:
    named = re.search(r'charset\s*=\s*"?([^";\s]+)', parameters)
    charset = named[1] if named else "utf-16" if body.startswith((b"\xff\xfe", b"\xfe\xff")) else "utf-8"
    if charset not in _CHARSETS:
        raise Problem(415, "bad_request", "the gateway does not know this charset: send UTF-8")
    try:
        return body.decode(charset).removeprefix("\ufeff")
    except ValueError:
        raise bad_request(f"the body is not text in {charset}: name its charset, or send it as {BYTES}") from None


def read_payload(content_type: str, body: bytes) -> Encoded:
    media_type, _, parameters = map(str.strip, content_type.lower().partition(";"))
    is_json = media_type == JSON or (media_type.startswith("application/") and media_type.endswith("+json"))
    is_unnamed = not media_type or media_type in _FORMS
    if not body and (is_json or is_unnamed):
        return Encoded(FORM_JSON, b"null")
    if is_unnamed:
        detail = f"set Content-Type to {JSON}, {TEXT} or {BYTES}. With curl, use --json in place of -d"
        raise Problem(415, "bad_request", detail, {"Accept": f"{JSON}, {TEXT}, {BYTES}"})
    if media_type.startswith("text/"):
        return Encoded(FORM_TEXT, _plain_text(body, parameters).encode())
    if not is_json:
        return Encoded(FORM_BYTES, body)
    text, value = json_text(body)
    try:
        # The SDKs send a string as text, so a command behind `skill serve` gets it without quotes.
        return Encoded(FORM_TEXT, value.encode()) if isinstance(value, str) else Encoded(FORM_JSON, text.encode())
    except UnicodeEncodeError:
        raise bad_request("the body's string has half of a surrogate pair") from None


def _members(request: Request, header: str) -> list[str]:
    return [one.strip() for line in request.headers.getlist(header) for one in line.lower().split(",")]


def prefers(request: Request, media_type: str) -> bool:
    """Whether ``Accept`` ranks this type before JSON. Of two with one weight, the first wins."""
    weights: dict[str, float] = {}
    for member in _members(request, "accept"):
        name, _, parameters = map(str.strip, member.partition(";"))
        given = re.search(r"\bq=([01](?:\.[0-9]{0,3})?)", parameters)
        if name in (media_type, JSON) and (weight := float(given[1]) if given else 1.0):
            weights[name] = weight
    return max(weights, key=weights.__getitem__, default=JSON) == media_type


@dataclass(frozen=True)
class Preferences:
    """The header ``Prefer`` of RFC 7240, which says that a server ignores what it does not understand."""

    is_async: bool
    wait: int

    @classmethod
    def read(cls, request: Request, usual_wait: int) -> Preferences:
        given = [member.partition(";")[0].strip() for member in _members(request, "prefer")]
        waits = [int(found[1]) for one in given if (found := re.fullmatch(r'wait\s*=\s*"?([0-9]{1,9})"?', one))]
        is_async = "respond-async" in given
        if waits and (waits[0] or is_async):
            return cls(is_async, min(waits[0], LONGEST_WAIT_SECONDS))
        return cls(is_async, 0 if is_async else usual_wait)


def keyed_job_id(request: Request) -> str | None:
    """The id of the job that ``Idempotency-Key`` names. Clients send the key with or without quotes."""
    if not (lines := request.headers.getlist("idempotency-key")):
        return None
    key = re.sub(r'^"(.*)"$', r"\1", lines[0].strip())
    if len(lines) > 1 or not 0 < len(key) <= KEY_CHARACTERS:
        raise bad_request(f"Idempotency-Key must be one key of 1 to {KEY_CHARACTERS} characters")
    return hashlib.sha256(key.encode("latin-1")).hexdigest()[:32]


def trace_headers(request: Request) -> dict[str, str]:
    """Baggage is not passed on, because handlers trust their caller's baggage."""
    found = {name: request.headers.get(name, "") for name in ("traceparent", "tracestate")}
    return {name: value for name, value in found.items() if re.fullmatch("[ -~]{1,512}", value)}


@dataclass(frozen=True)
class Query:
    timeout: int | None = None
    delay: int = 0
    group: str | None = None
    affinity: str | None = None

    @classmethod
    def read(cls, request: Request, longest: int) -> Query:
        if not request.scope["query_string"]:
            return cls()
        given = request.query_params
        if given.keys() - PARAMETERS or len(given.multi_items()) > len(given):
            raise bad_request(f"the query may have each of {', '.join(PARAMETERS)} once. The request goes in the body")
        if "group" in given and "affinity" in given:
            raise bad_request("a call has a group or an affinity key, and not both")

        def seconds(name: str, least: int) -> int | None:
            if name not in given:
                return None
            if not (re.fullmatch("[0-9]{1,9}", given[name]) and least <= int(given[name]) <= longest):
                raise bad_request(f"{name} must be a whole number of seconds from {least} to {longest}")
            return int(given[name])

        def key(name: str) -> str | None:
            value: str | None = given.get(name)
            if value is not None and not 0 < len(value) <= KEY_CHARACTERS:
                raise bad_request(f"{name} must have 1 to {KEY_CHARACTERS} characters")
            return value

        return cls(seconds("timeout", 1), seconds("delay", 0) or 0, key("group"), key("affinity"))
