"""Reads the service's response within a size limit: whole, by lines, or by server-sent events."""

from __future__ import annotations

import asyncio
import codecs
import contextlib
import datetime
import email.utils
import json
import math
import time
import zlib
from collections.abc import AsyncGenerator
from typing import NamedTuple

import httpx

from ..._calls.payload import Value
from ...call import HandlerError

EVENT_STREAM = "text/event-stream"
# A proxy has had no response from the service, which may have run the request all the same.
PROXY_STATUSES = (502, 504)
BUSY_STATUSES = (429, 503)
OUTAGE_STATUSES = (502, 503, 504)
# One step of decompression makes at most so many bytes.
_BLOCK_BYTES = 64 << 10
# With this window, zlib accepts the formats of both gzip and deflate.
_EITHER_FORMAT = 32 + zlib.MAX_WBITS


class ServiceError(HandlerError):
    """The service has failed. Callers read the text, so it has neither the service's URL nor its secret."""


class ServiceDown(ServiceError):
    """The service is down. It has not seen the request, or the request is safe to repeat."""


class ServiceBusy(ServiceError):
    """The service has answered 429 or 503."""


class InvalidResponse(ServiceError):
    """The response cannot be decoded."""


class ResponseCut(ServiceError):
    """The request may have run, but the worker or a proxy has got no whole response."""

    def __init__(self, message: str = "the service's response is missing or cut short", data: Value = None) -> None:
        super().__init__(message, data)


class ResponseTooLarge(ServiceError):
    code = "too_large"

    def __init__(self, most: int) -> None:
        super().__init__(f"the service's response has more than {most} bytes (--max-size)")


class Event(NamedTuple):
    name: str
    data: bytes


def _finite(text: str) -> float:
    if not math.isfinite(number := float(text)):
        raise ValueError("JSON has only finite numbers")
    return number


def parse_json(data: bytes) -> Value:
    try:
        return json.loads(data, parse_constant=_finite, parse_float=_finite)
    except (ValueError, RecursionError):
        raise InvalidResponse("the service's response is not valid JSON") from None


class Reply:
    def __init__(self, response: httpx.Response, most: int) -> None:
        self._response = response
        self._most = most
        self.status: int = response.status_code
        self.is_success: bool = response.is_success
        self.headers = response.headers
        self.media_type: str = self.headers.get("content-type", "").partition(";")[0].strip().lower()
        self.is_json = self.media_type == "application/json" or self.media_type.endswith("+json")
        self.charset: str = response.charset_encoding or "utf-8"
        self._encoding: str = self.headers.get("content-encoding", "").lower().replace("identity", "")
        # Without framing, the end of the body looks the same as a crash of the service.
        has_length = "content-length" in self.headers or "transfer-encoding" in self.headers
        self.is_framed = has_length or bool(self._encoding) or self.status == httpx.codes.NO_CONTENT
        # An event stream names the place and the pause for its resumption.
        self.last_event_id = ""
        self.reconnect_seconds: float | None = None

    async def aclose(self) -> None:
        await self._response.aclose()

    @property
    def retry_after(self) -> float | None:
        """The seconds that ``Retry-After`` asks for."""
        text = self.headers.get("retry-after", "")
        try:
            if text.isdecimal():
                return float(int(text))
            date = email.utils.parsedate_to_datetime(text)
            return float(max(date.replace(tzinfo=date.tzinfo or datetime.UTC).timestamp() - time.time(), 0))
        except (ValueError, OverflowError):
            return None

    @property
    def is_deferred(self) -> bool:
        """Whether the service has put the request off unrun. A bare 503 may be a proxy's word for a lost connection."""
        return self.status in BUSY_STATUSES and self.retry_after is not None

    async def _blocks(self) -> AsyncGenerator[bytes, None]:
        if self._encoding not in ("", "gzip", "x-gzip", "deflate"):
            raise InvalidResponse("the service's response has a Content-Encoding other than gzip or deflate")
        inflater = None
        try:
            async for data in self._response.aiter_raw():
                if not self._encoding:
                    yield data
                    continue
                has_more = bool(data)
                while has_more:
                    if inflater is None or inflater.eof:
                        inflater = zlib.decompressobj(_EITHER_FORMAT)
                    block = inflater.decompress(data, _BLOCK_BYTES)
                    data = inflater.unused_data if inflater.eof else inflater.unconsumed_tail
                    has_more = bool(data) or (len(block) == _BLOCK_BYTES and not inflater.eof)
                    if block:
                        yield block
                    await asyncio.sleep(0)
        except (httpx.TransportError, OSError):
            raise ResponseCut from None
        except zlib.error:
            raise InvalidResponse("the service's response cannot be decompressed") from None
        is_empty = self.status == httpx.codes.NO_CONTENT or self.headers.get("content-length") == "0"
        if self._encoding and not (inflater.eof if inflater else is_empty):
            raise ResponseCut

    async def read(self, most: int | None = None) -> bytes:
        most = most or self._most
        body = bytearray()
        async with contextlib.aclosing(self._blocks()) as blocks:
            async for block in blocks:
                body += block
                if len(body) > most:
                    raise ResponseTooLarge(most)
        return bytes(body)

    async def lines(self) -> AsyncGenerator[bytes, None]:
        """A line ends with CR, LF or both. The last one needs no end, and only the first may have a BOM."""
        line = bytearray()
        mark = codecs.BOM_UTF8
        follows_return = False
        async with contextlib.aclosing(self._blocks()) as blocks:
            async for block in blocks:
                for piece in block.removeprefix(b"\n" if follows_return else b"").splitlines(keepends=True):
                    line += piece.rstrip(b"\r\n")
                    if len(line) > self._most:
                        raise ResponseTooLarge(self._most)
                    if piece.endswith((b"\r", b"\n")):
                        yield bytes(line).removeprefix(mark)
                        line.clear()
                        mark = b""
                follows_return = block.endswith(b"\r")
        if line:
            yield bytes(line).removeprefix(mark)

    async def events(self) -> AsyncGenerator[Event, None]:
        """Unlike in the HTML standard, a stream that ends within an event is cut short, and an error needs no data."""
        name = ""
        data = bytearray()
        event_id = ""
        async with contextlib.aclosing(self.lines()) as lines:
            async for line in lines:
                field, _, value = line.partition(b":")
                value = value.removeprefix(b" ")
                if not line:
                    self.last_event_id = event_id
                    if data or name == "error":
                        yield Event(name or "message", bytes(data[:-1]))
                    name = ""
                    data.clear()
                elif field == b"data":
                    if len(data) + len(value) > self._most:
                        raise ResponseTooLarge(self._most)
                    data += value + b"\n"
                elif field == b"event":
                    name = value.decode(errors="replace")
                elif field == b"id" and b"\0" not in value:
                    event_id = value.decode(errors="replace")
                elif field == b"retry" and value.isdigit():
                    self.reconnect_seconds = float(value) / 1000
        if data or name:
            raise ResponseCut
