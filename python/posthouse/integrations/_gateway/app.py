"""Joins the fronts to one ASGI application behind the guard."""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import logging
from collections.abc import AsyncIterator

from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request
from starlette.routing import BaseRoute
from starlette.types import ASGIApp

from ...errors import PosthouseError
from .access.guard import guard
from .context import Gateway
from .problems import Problem

logger = logging.getLogger("posthouse")

# The packages of each protocol. A protocol's SDK is imported only if the gateway serves that protocol.
_FRONTS = {"http": ("plain",), "mcp": ("mcp_tools", "mcp_servers"), "a2a": ("a2a",)}


async def _as_problem(request: Request, error: Exception) -> Problem:
    if isinstance(error, Problem):
        return error
    if isinstance(error, PosthouseError):
        return Problem.of(error)
    if isinstance(error, ClientDisconnect):
        return Problem(400, "bad_request", "the client has closed the connection")
    if isinstance(error, HTTPException):
        if error.status_code == 404:
            return Problem(404, "not_found", "the gateway has no such path: a skill is at /skills/TENANT/SKILL")
        return Problem(error.status_code, "bad_request", error.detail, error.headers)
    # The server logs the exception.
    return Problem(500, "internal", "the gateway has failed: its operator finds the cause in the gateway's log")


async def _list_early(gateway: Gateway) -> None:
    """Lists the skills once, so that the log shows a mistyped ``--skill`` before the first request."""
    try:
        await gateway.offer.skills()
    except PosthouseError as error:
        logger.warning("the gateway cannot list its skills yet: %s", error)


@contextlib.asynccontextmanager
async def application(gateway: Gateway) -> AsyncIterator[ASGIApp]:
    async with contextlib.AsyncExitStack() as stack:
        handled = (Problem, PosthouseError, ClientDisconnect, HTTPException, Exception)
        app = Starlette(exception_handlers=dict.fromkeys(handled, _as_problem))
        # Behind a proxy, a redirect would name the wrong scheme or host.
        app.router.redirect_slashes = False
        guarded = await stack.enter_async_context(guard(app, gateway))
        for protocol, packages in _FRONTS.items():
            for package in packages if protocol in gateway.options.protocols else ():
                front = importlib.import_module(f".{package}.front", __package__)
                routes: list[BaseRoute] = await stack.enter_async_context(front.routes(gateway))
                app.router.routes.extend(routes)
        stack.callback(asyncio.create_task(_list_early(gateway)).cancel)
        yield guarded
