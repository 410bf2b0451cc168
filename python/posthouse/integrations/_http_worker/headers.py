"""The headers of a request to the service: the operator's, and those that describe a call.

- ``Idempotency-Key`` is the call's id. Only ``--post`` sends it. A caller chooses its calls' ids, so store the key
  together with ``Posthouse-Caller-Id``.
- ``Posthouse-Call-Id`` is the call's id, and ``Posthouse-Attempt`` counts from 1.
- ``Posthouse-Deadline`` is the call's deadline, such as ``2027-01-02T09:30:00.000Z``.
- ``Posthouse-Caller`` and ``Posthouse-Caller-Tenant`` are the caller's name and tenant.
  ``Posthouse-Caller-Verified`` is ``true`` if a trusted root proves both.
- ``Posthouse-Caller-User`` is the user for whom the caller, such as a gateway, says that it acts.
- ``Posthouse-Caller-Id`` is a key for the caller's data, which differs for each user.
- ``traceparent``, ``tracestate`` and ``baggage`` are the caller's trace context, if it is printable ASCII.

The headers about the caller are percent-encoded UTF-8."""

from __future__ import annotations

import datetime
import logging
import os
import pathlib
import re
import time
import urllib.parse

from ...call import Call, Caller
from .options import HEADERS_VARIABLE

logger = logging.getLogger("posthouse")

# Most servers refuse a longer header line.
VALUE_CHARACTERS = 8_000

_LINE = re.compile(r"([\w!#$%&'*+.^`|~-]+):[ \t]*([ -~]+)", re.ASCII)
_RESERVED = re.compile(r"(content|posthouse|mcp)-.*|accept-encoding|connection|idempotency-key|transfer-encoding")


def is_safe(value: str) -> bool:
    """Whether a text can be a header's value as it is."""
    return 0 < len(value) <= VALUE_CHARACTERS and value.isascii() and value.isprintable() and value == value.strip()


def caller_headers(caller: Caller) -> dict[str, str]:
    names = {"": caller.name, "-tenant": caller.tenant, "-id": caller.id, "-user": caller.user}
    headers = {f"posthouse-caller{end}": urllib.parse.quote(name, "/@:#") for end, name in names.items() if name}
    return headers | {"posthouse-caller-verified": "true" if caller.is_verified else "false"}


def call_headers(call: Call) -> dict[str, str]:
    deadline = datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=call.deadline - time.monotonic())
    trace = {"traceparent": call.traceparent, "tracestate": call.tracestate, "baggage": call.baggage}
    return {
        "posthouse-call-id": call.id,
        "posthouse-attempt": str(call.attempt),
        "posthouse-deadline": deadline.isoformat(timespec="milliseconds").replace("+00:00", "Z"),
        **caller_headers(call.caller),
        **{name: value for name, value in trace.items() if is_safe(value)},
    }


def _parse(text: str, source: str) -> dict[str, str]:
    """No error quotes a line, which may have a secret."""
    headers: dict[str, str] = {}
    for number, line in enumerate(map(str.strip, text.split("\n")), 1):
        if not line or line.startswith("#"):
            continue
        if not (match := _LINE.fullmatch(line)):
            raise ValueError(f"line {number} of {source} is not 'Name: value' in ASCII")
        name = match[1].lower()
        if name in headers or _RESERVED.fullmatch(name):
            raise ValueError(f"line {number} of {source} has a header that an earlier line or the worker sets")
        headers[name] = match[2]
    if not headers:
        raise ValueError(f"{source} has no header")
    return headers


class OperatorHeaders:
    """The file is read for each request, so a secret can be replaced without a restart."""

    def __init__(self, file: pathlib.Path | None) -> None:
        self._file = file
        self._is_broken = False
        self._headers: dict[str, str] = {}
        if file:
            self._headers = self._read(file)
        elif HEADERS_VARIABLE in os.environ:
            self._headers = _parse(os.environ[HEADERS_VARIABLE], HEADERS_VARIABLE)
        # An open request may still carry the headers from before the last change.
        self._previous: dict[str, str] = {}

    @staticmethod
    def _read(file: pathlib.Path) -> dict[str, str]:
        return _parse(file.read_text("utf-8-sig", "replace"), str(file))

    def current(self) -> dict[str, str]:
        try:
            # A pipe, as from a shell's process substitution, can be read only once.
            if self._file and not self._file.is_fifo() and (headers := self._read(self._file)) != self._headers:
                self._previous = self._headers
                self._headers = headers
            self._is_broken = False
        except (OSError, ValueError) as error:
            if not self._is_broken:
                logger.warning("the last valid headers stay in use: %s", error)
            self._is_broken = True
        return self._headers

    def secrets(self) -> list[str]:
        """The values, also without a scheme such as ``Bearer``, and the values of cookies."""
        values = [*self._headers.values(), *self._previous.values()]
        return values + [part for value in values for part in re.findall(r'[ =]"?([^ =;,"]+)(?=[=";,]|$)', value)]
