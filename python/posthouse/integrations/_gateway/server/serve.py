"""Serves the gateway's application until a signal comes, and then drains.

The gateway prints ``posthouse-gateway: listening on URL`` to standard error, with the chosen port if ``--listen``
has port 0. It also starts while the relay is down.

A request beyond ``--max-connections`` gets 503 ``overloaded``. With 64 more connections, the one that has been
without a request for longest is closed. The gateway raises its soft limit of open files as required. If the hard
limit is too low, it warns and allows fewer connections. With ``--cert``, each connection needs about 300 KiB of
memory. There is no limit for each client address, so use a proxy against floods of connections.

SIGTERM or SIGHUP drains the gateway in three steps. Ctrl-C skips the first, and a second Ctrl-C skips the grace
period.

- For ``--drain-delay``, ``/readyz`` fails while requests are still served. Your load balancer must notice in this
  time.
- The listener closes. Streams that can resume end, and their clients continue at another replica.
- Other requests get ``--grace`` to finish, and then 504 ``draining``. Jobs go on, and the gateway exits with 0. If
  you raise ``--grace``, also raise the time after which your platform kills the process."""

from __future__ import annotations

import asyncio
import logging
import signal
import sys

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from ...._system import signals
from ..context import Gateway
from ..problems import Problem
from . import sockets
from .access_log import AccessLog
from .certificate import Certificate
from .http_server import HttpServer
from .probes import Probes

# The connections beyond --max-connections, on which a full gateway answers its probes and refuses requests.
SPARE_CONNECTIONS = 64
# The files of the agent, of the interpreter, and of connections that are being closed.
SPARE_FILES = 128

_log = logging.getLogger("posthouse.gateway")


class _Admission:
    """Answers 503 to the requests beyond the limit, and 504 to those that the end of a drain cancels."""

    def __init__(self, app: ASGIApp, limit: int) -> None:
        self._app = app
        self._free = limit

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if not self._free:
            detail = "the gateway has too many open requests"
            await Problem(503, "overloaded", detail, headers={"Retry-After": "1"})(scope, receive, send)
            return
        has_responded = False

        async def observe(message: Message) -> None:
            nonlocal has_responded
            has_responded = True
            await send(message)

        self._free -= 1
        try:
            await self._app(scope, receive, observe)
        except asyncio.CancelledError:
            if not has_responded:
                detail = "the gateway stopped before the request had finished; the skill may have run"
                await Problem(504, "draining", detail)(scope, receive, send)
        finally:
            self._free += 1


def _connection_limit(wanted: int) -> int:
    spare = SPARE_CONNECTIONS + SPARE_FILES
    files = sockets.raise_file_limit(wanted + spare)
    if files <= spare:
        raise OSError(f"the limit of {files} open files is too low: raise `ulimit -n` to {wanted + spare}")
    if files < wanted + spare:
        _log.warning("the limit of %d open files allows only %d connections: raise `ulimit -n`", files, files - spare)
    return files - spare


async def _drain(server: HttpServer, gateway: Gateway, delay_seconds: int) -> None:
    await server.stop_listening(delay_seconds)
    # Streams end only now, so that their clients resume at another replica.
    gateway.draining.set()
    await server.finish_requests(gateway.options.server.grace_seconds)


async def serve(app: ASGIApp, gateway: Gateway) -> None:
    """Raises OSError if the gateway cannot listen, and ValueError if its certificate cannot be used."""
    options = gateway.options.server
    certificate = Certificate(options.certificate, options.key) if options.certificate and options.key else None
    limit = _connection_limit(options.max_connections)
    app = _Admission(app, limit)
    probes = Probes(AccessLog(app) if options.has_access_log else app, gateway.agent)
    stops: asyncio.Queue[int] = asyncio.Queue()
    signals.on_stop_signal(stops.put_nowait)

    listener = sockets.listen(gateway.options.host, gateway.options.port)
    server = HttpServer(probes, listener, certificate, limit + SPARE_CONNECTIONS)
    try:
        url = f"{'https' if certificate else 'http'}://{sockets.authority(*listener.getsockname()[:2])}"
        print(f"posthouse-gateway: listening on {url}", file=sys.stderr, flush=True)
        delay_seconds = 0 if await stops.get() == signal.SIGINT else options.drain_delay_seconds
        probes.is_draining = True
        _log.info("draining for at most %d s; Ctrl-C stops at once", delay_seconds + options.grace_seconds)
        drain = asyncio.create_task(_drain(server, gateway, delay_seconds))
        # A repeated SIGTERM changes nothing, as a wrapper may pass on the one that its whole process group has got.
        signals.on_stop_signal(lambda number: number == signal.SIGINT and drain.cancel())
        await asyncio.wait([drain])
    finally:
        await server.close()
