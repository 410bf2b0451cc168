"""One HTTP request to a skill's path, with its user's agent and the way to answer it."""

from __future__ import annotations

import asyncio
import urllib.parse
from collections.abc import Awaitable, Mapping
from typing import TypeVar

from starlette.datastructures import Headers
from starlette.requests import ClientDisconnect, Request
from starlette.types import Receive, Scope, Send

from ...._calls.payload import Value
from ...._calls.port import Exchange
from ..context import Gateway
from ..events import disconnection, send_body
from .call_request import JSON, TEXT, prefers
from .results import ResultReader, dump, result_body

CALL_ID = "Posthouse-Call-Id"

T = TypeVar("T")

# A browser must not run a result, and a cache must not show it to another user.
_HEADERS = {"Cache-Control": "no-store", "X-Content-Type-Options": "nosniff"}


def skill_path(name: str) -> str:
    return "/skills/" + urllib.parse.quote(name, safe="/@:")


class Visit:
    def __init__(self, gateway: Gateway, scope: Scope, receive: Receive, send: Send) -> None:
        self.gateway = gateway
        self.options = gateway.options
        self.agent = gateway.agent_for(scope)
        self.request = Request(scope, receive)
        self.send = send

    @property
    def skill(self) -> str:
        return "{tenant}/{skill}".format_map(self.request.path_params)

    @property
    def base_url(self) -> str:
        return self.gateway.base_url(self.request.scope)

    async def respond(self, status: int, body: bytes = b"", headers: Mapping[str, str] | None = None) -> None:
        length = {} if status == 204 else {"Content-Length": str(len(body))}
        fields = Headers({**_HEADERS, **length, **(headers or {})})
        await self.send({"type": "http.response.start", "status": status, "headers": fields.raw})
        await send_body(self.send, body, is_last=True)

    async def respond_json(self, value: Value, status: int = 200, headers: Mapping[str, str] | None = None) -> None:
        await self.respond(status, dump(value) + b"\n", {"Content-Type": JSON, **(headers or {})})

    def reader(self, exchange: Exchange, has_events: bool = False) -> ResultReader:
        return ResultReader(exchange, self.options.max_result_bytes, self.agent.large_results, has_events)

    async def respond_result(self, exchange: Exchange, headers: Mapping[str, str] | None = None) -> None:
        with self.reader(exchange) as reader:
            body, content_type = result_body(await self._while_connected(reader.whole()), prefers(self.request, TEXT))
            await self.respond(200, body, {"Content-Type": content_type, CALL_ID: exchange.call_id, **(headers or {})})

    async def _while_connected(self, work: Awaitable[T]) -> T:
        async def watch() -> None:
            await disconnection(self.request.receive)
            limit.reschedule(0)

        watching = asyncio.create_task(watch())
        try:
            async with asyncio.timeout(None) as limit:
                return await work
        except TimeoutError:
            raise ClientDisconnect from None
        finally:
            watching.cancel()
