"""The only way to the service. A bare transport follows no redirect, stores no cookie and uses no proxy.

The worker follows no redirect, stores no cookie, and uses no proxy for the service. Its own errors name neither the
secret nor the URL. Where an error of the service quotes one literally, the caller sees ``[hidden]``. Results are not
filtered, including those of a failed MCP tool or A2A task.

With ``--mcp`` or ``--a2a``, the worker waits until the service answers, and then publishes the words of its tools or
its card. Restart the worker to publish a change. During an outage, a request waits 5 s and then fails, but an
ordinary call of an A2A agent waits until its deadline. A message or tool call that gets 502, 504 or half a response
fails with an unknown outcome, and is not sent again."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import re
import socket
import ssl
import time
import urllib.parse
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import TypeVar

import httpx

from ..._calls.payload import Value
from ..._version import __version__
from .headers import OperatorHeaders
from .options import Options
from .reply import (
    BUSY_STATUSES,
    OUTAGE_STATUSES,
    PROXY_STATUSES,
    Reply,
    ResponseCut,
    ServiceBusy,
    ServiceDown,
    ServiceError,
    parse_json,
)

logger = logging.getLogger("posthouse")

Result = TypeVar("Result")

CONNECT_SECONDS = 10.0
# The service has so long to answer a probe.
PROBE_SECONDS = 30.0
# A request waits so long for a service that is down, and tries again at this interval.
DOWN_SECONDS = 5.0
RECONNECT_SECONDS = 0.5
# A request on a connection that the service is just closing would be lost. Gunicorn closes an idle one after 2 s.
IDLE_SECONDS = 1.0
IDLE_CONNECTIONS = 32
# The body of an error is left out beyond this size.
ERROR_BYTES = 32 << 10
# A shorter text is no secret, and could occur anywhere.
SECRET_CHARACTERS = 6
# A URL's path, or a value of its query, can be a secret from this length on.
URL_SECRET_CHARACTERS = 16
HIDDEN = "[hidden]"

# These probes notice within a minute that the host of a silent request is gone.
_PROBES = {"TCP_KEEPIDLE": 30, "TCP_KEEPINTVL": 10, "TCP_KEEPCNT": 3}
_SOCKET_OPTIONS = [
    (socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1),
    *((socket.IPPROTO_TCP, getattr(socket, name), value) for name, value in _PROBES.items() if hasattr(socket, name)),
]
_DEFAULT_HEADERS = {
    "user-agent": f"posthouse-http-worker/{__version__}",
    "accept": "*/*",
    "accept-encoding": "identity",
}


def is_temporary(error: ServiceError) -> bool:
    return isinstance(error, ServiceDown | ServiceBusy | ResponseCut)


def hide(value: Value, urls: Iterable[str], secrets: Iterable[str] = ()) -> Value:
    """Replaces these URLs, their hosts and the secrets in a value of JSON."""
    texts = list(secrets)
    paths: set[str] = set()
    for url in map(urllib.parse.urlsplit, urls):
        paths.add(url.path or "/")
        texts += [url.geturl(), f"{url.scheme}://{url.netloc}", url.query]
        parts = [url.path, *(pair.partition("=")[2] for pair in url.query.split("&"))]
        texts += [one for one in (*parts, *map(urllib.parse.unquote, parts)) if len(one) >= URL_SECRET_CHARACTERS]
        # A host's name without a dot or a port is often an ordinary word.
        texts += [one for one in (url.netloc, url.hostname or "") if "." in one or ":" in one]
    texts = sorted((one for one in texts if len(one) >= SECRET_CHARACTERS), key=len, reverse=True)
    pattern = re.compile("|".join(map(re.escape, texts)), re.IGNORECASE)

    def clean(one: Value) -> Value:
        if isinstance(one, dict):
            return {pattern.sub(HIDDEN, name): clean(member) for name, member in one.items()}
        if isinstance(one, str):
            return HIDDEN if one in paths else pattern.sub(HIDDEN, one)
        return [clean(member) for member in one] if isinstance(one, list) else one

    try:
        return clean(value)
    except RecursionError:
        return None


class Service:
    def __init__(self, options: Options) -> None:
        try:
            self.url = httpx.URL(options.url)
            trust = ssl.create_default_context(cafile=options.ca_file) if options.ca_file else None
        except httpx.InvalidURL:
            raise ValueError(f"the URL of --{options.protocol} is invalid") from None
        except OSError as error:
            raise ValueError(f"cannot load the CAs in {options.ca_file}: {error.strerror}") from None
        self._headers = OperatorHeaders(options.header_file)
        self._most = options.max_size
        self._is_down = False
        # The probe that the service has passed at the start, and its latest repetition.
        self._probe: Callable[[], Awaitable[object]] | None = None
        self._probing: asyncio.Task[None] | None = None
        # A request has got the status of an outage, and no probe has passed since.
        self._is_in_doubt = False
        # The worker's slots bound the connections.
        limits = httpx.Limits(max_keepalive_connections=IDLE_CONNECTIONS, keepalive_expiry=IDLE_SECONDS)
        self._transport = httpx.AsyncHTTPTransport(verify=trust or True, limits=limits, socket_options=_SOCKET_OPTIONS)

    async def aclose(self) -> None:
        if self._probing:
            self._probing.cancel()
            await asyncio.wait([self._probing])
        await self._transport.aclose()

    async def when_up(self, probe: Callable[[], Awaitable[Result]]) -> Result:
        """Repeats the probe until the service answers it. ``forward`` uses the same probe from then on."""
        self._probe = probe
        logged = ""
        while True:
            try:
                async with asyncio.timeout(PROBE_SECONDS):
                    return await probe()
            except TimeoutError:
                reason = f"it has not answered within {PROBE_SECONDS:g} s"
            except ServiceError as error:
                if not is_temporary(error):
                    raise
                reason = "it is down" if isinstance(error, ServiceDown) else str(error)
            if reason != logged:
                logger.warning("waiting for the service: %s", reason)
            logged = reason
            await asyncio.sleep(RECONNECT_SECONDS)

    async def forward(
        self,
        method: str,
        headers: Mapping[str, str],
        body: bytes = b"",
        path: bytes = b"",
        wait_seconds: float = DOWN_SECONDS,
        *,
        is_repeatable: bool,
    ) -> Reply:
        """Does the same as ``send``, and also waits for a service that is down behind a proxy.

        A request that is not repeatable must not be the one to find the outage, as its outcome is then unknown. So it
        follows a probe if the service is in doubt, or if it belongs to a job, which waits without a limit.
        """
        deadline = time.monotonic() + wait_seconds
        while True:
            if not is_repeatable and (self._is_in_doubt or wait_seconds == math.inf):
                await self._wait_for_probe(deadline - time.monotonic())
            reply = await self.send(method, headers, body, path, deadline - time.monotonic())
            if reply.status in OUTAGE_STATUSES:
                self._is_in_doubt = True
            pause = max(reply.retry_after or 0, RECONNECT_SECONDS)
            may_repeat = reply.is_deferred or (is_repeatable and reply.status in OUTAGE_STATUSES)
            is_late = time.monotonic() + pause > deadline
            if not may_repeat or (is_late and reply.status in BUSY_STATUSES):
                return reply
            await reply.aclose()
            if is_late:
                raise ServiceDown(f"the worker's service is down, and its proxy has answered {reply.status}")
            await asyncio.sleep(pause)

    async def _wait_for_probe(self, seconds: float) -> None:
        """All waiting requests share one series of probes."""
        if self._probing is None or self._probing.done():
            self._probing = asyncio.create_task(self._probe_again())
        passed, _ = await asyncio.wait([self._probing], timeout=None if seconds == math.inf else seconds)
        if not passed:
            raise ServiceDown("the worker's service is down, so the request has not run")

    async def _probe_again(self) -> None:
        assert self._probe
        # Such an error is an answer, and the waiting requests will get their own.
        with contextlib.suppress(ServiceError, ValueError):
            await self.when_up(self._probe)
        self._is_in_doubt = False

    async def send(
        self,
        method: str,
        headers: Mapping[str, str],
        body: bytes = b"",
        path: bytes = b"",
        wait_seconds: float = DOWN_SECONDS,
    ) -> Reply:
        """Returns a response that must be closed. ``path`` replaces the URL's, and must not come from a caller."""
        request = httpx.Request(
            method,
            self.url.copy_with(raw_path=path) if path else self.url,
            headers={**_DEFAULT_HEADERS, **headers, **self._headers.current()},
            content=body,
            extensions={"timeout": {"connect": CONNECT_SECONDS}},
        )
        deadline = time.monotonic() + wait_seconds
        while (response := await self._try(request)) is None:
            if time.monotonic() >= deadline:
                raise ServiceDown("the worker cannot connect to its service, so the request has not run")
            await asyncio.sleep(RECONNECT_SECONDS)
        return Reply(response, self._most)

    async def _try(self, request: httpx.Request) -> httpx.Response | None:
        try:
            response = await self._transport.handle_async_request(request)
        except (httpx.ConnectError, httpx.ConnectTimeout) as error:
            if not self._is_down:
                logger.warning("cannot connect to %s: %s", self.url.netloc.decode(), str(error) or "no answer")
            self._is_down = True
            return None
        except (httpx.TransportError, OSError):
            raise ResponseCut from None
        if self._is_down:
            logger.info("the service is up")
        self._is_down = False
        return response

    def redact(self, value: Value) -> Value:
        """Removes the secrets and the address from the service's own words."""
        return hide(value, [str(self.url)], self._headers.secrets())

    async def error_of(self, reply: Reply) -> ServiceError:
        """The error for a status other than 2xx. Its data is the body's JSON object, with ``status``."""
        text = f"the service has answered {reply.status} {httpx.codes.get_reason_phrase(reply.status)}".strip()
        body: Value = None
        if httpx.codes.is_redirect(reply.status):
            text += ", and the worker follows no redirect"
        elif reply.status in (httpx.codes.UNAUTHORIZED, httpx.codes.PROXY_AUTHENTICATION_REQUIRED):
            # Such a body is about the worker's secret, and often quotes a part of it.
            text += " to the worker's own credentials (--header-file)"
        elif reply.is_json or reply.media_type == "text/plain":
            with contextlib.suppress(ServiceError):
                data = await reply.read(ERROR_BYTES)
                body = parse_json(data) if reply.is_json else data.decode(errors="replace").strip()
        problem = self.problem(body) | {"status": reply.status}
        if reply.status in PROXY_STATUSES:
            return ResponseCut(text, problem)
        return (ServiceBusy if reply.status in BUSY_STATUSES else ServiceError)(text, problem)

    def problem(self, body: Value) -> dict[str, Value]:
        """The body of an error as problem details (RFC 9457) that a caller may read."""
        body = self.redact(body)
        return body if isinstance(body, dict) else {"detail": body} if body else {}
