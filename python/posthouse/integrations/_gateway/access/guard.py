"""The ASGI application around all fronts. It checks a request's source, token and limits, in this order.

Only the probes, the OAuth metadata and CORS preflights require no token. A missing or invalid token gets 401
``unauthorized``. A missing scope or claim, or an unlisted ``Origin``, gets 403 ``forbidden``. No skill gets the
token or a cookie.

When a token is revoked, its streams end and its open requests get 401, or 504 for a POST, whose skill may have run.
An expired token's requests have ``--timeout`` more to finish, but its subscriptions and other streams that only
listen end at once."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator

from starlette.middleware.cors import CORSMiddleware
from starlette.requests import ClientDisconnect
from starlette.responses import JSONResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from ..context import USER, Gateway
from ..events import ONLY_LISTENS
from ..options import Options
from ..problems import Problem
from .authenticator import Authenticator
from .budgets import Budgets
from .exchange import Exchange
from .grant import ANONYMOUS, Grant
from .resource_server import METADATA_PATH
from .sources import Sources

# The tokens of open requests are checked this often.
SWEEP_SECONDS = 1.0


class _Guard:
    def __init__(self, app: ASGIApp, options: Options) -> None:
        self._app = app
        self._access = options.access
        self._max_request_bytes = options.max_request_bytes
        self._work_seconds = options.timeout_seconds
        self._sources = Sources(options.access, options.public_url)
        self._tokens = Authenticator(options.access, options.public_url)
        self._budgets = Budgets(options.access, options.max_request_bytes)
        self._open: dict[Exchange, tuple[Grant, asyncio.Timeout]] = {}

    def start(self) -> list[asyncio.Task[None]]:
        tasks = [asyncio.create_task(self._sweep())]
        if self._tokens.file:
            tasks.append(asyncio.create_task(self._tokens.file.watch()))
        if self._tokens.oauth:
            tasks.append(asyncio.create_task(self._tokens.oauth.keys.watch()))
        return tasks

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        # The server refuses a WebSocket that nobody accepts.
        if scope["type"] != "http":
            return
        exchange = Exchange(scope, receive, send)
        path = scope["path"]
        try:
            self._sources.check(exchange.headers)
            if f"{path}/".startswith(f"{METADATA_PATH}/"):
                await exchange.finish(self._metadata(scope["method"], path.removeprefix(METADATA_PATH)))
            elif self._access.requires_token:
                await self._serve(exchange, await self._tokens.grant(exchange.headers.pop(b"authorization", b""), path))
            else:
                await self._serve(exchange, ANONYMOUS)
        except Problem as problem:
            await exchange.finish(problem)
        except ClientDisconnect:
            return

    def _metadata(self, method: str, path: str) -> ASGIApp:
        if self._tokens.oauth is None:
            return Problem(404, "not_found", "the gateway has no OAuth issuer")
        if method not in ("GET", "HEAD"):
            return Problem(405, "bad_request", "the metadata can only be read", headers={"Allow": "GET, HEAD"})
        return JSONResponse(self._tokens.oauth.metadata(path.rstrip("/")))

    async def _serve(self, exchange: Exchange, grant: Grant) -> None:
        exchange.scope[USER] = grant.user
        usage = self._budgets.open(grant.user, time.monotonic())
        try:
            async with asyncio.timeout(None) as deadline:
                self._open[exchange] = (grant, deadline)
                seconds = self._access.body_timeout_seconds
                await exchange.read_body(self._max_request_bytes, seconds, self._budgets, usage)
                await self._app(exchange.scope, exchange.receive, exchange.send)
        except TimeoutError:
            if not exchange.is_revoked:
                raise
        finally:
            self._open.pop(exchange, None)
            self._budgets.close(usage, exchange.reserved_bytes)
        if exchange.is_revoked:
            detail = "the token expired or was revoked during the request"
            # After a 401, an OAuth client renews its token and repeats the request.
            if exchange.scope["method"] == "POST":
                raise Problem(504, "unauthorized", f"{detail}, and the skill may have run")
            raise self._tokens.refusal(detail, exchange.scope["path"])

    async def _sweep(self) -> None:
        while True:
            await asyncio.sleep(SWEEP_SECONDS)
            self._budgets.forget_idle(time.monotonic())
            for exchange, (grant, deadline) in self._open.items():
                if not exchange.is_revoked and not self._may_continue(exchange, grant):
                    exchange.is_revoked = True
                    deadline.reschedule(0)

    def _may_continue(self, exchange: Exchange, grant: Grant) -> bool:
        """Admitted work outlasts its token's expiry, but only by the longest life of a call."""
        extra_seconds = 0 if exchange.scope.get(ONLY_LISTENS) else self._work_seconds
        return grant.is_valid() and time.time() < grant.expiry + extra_seconds


@contextlib.asynccontextmanager
async def guard(app: ASGIApp, gateway: Gateway) -> AsyncIterator[ASGIApp]:
    """Yields ``app`` behind the guard, which sets ``scope[USER]``. Raises ValueError for unusable options or files."""
    options = gateway.options
    if conflict := options.access.conflict(options.host, options.public_url):
        raise ValueError(conflict)
    guarded = _Guard(app, options)
    tasks = guarded.start()
    try:
        if origins := options.access.origins:
            yield CORSMiddleware(guarded, origins, allow_methods=["*"], allow_headers=["*"], expose_headers=["*"])
        else:
            yield guarded
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
