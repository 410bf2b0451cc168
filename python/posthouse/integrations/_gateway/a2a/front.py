"""The A2A routes of all skills. The SDK's routes read and write both bindings, in the versions 1.0 and 0.3.

``/a2a/{tenant}/{skill}`` serves JSON-RPC, where a request without ``A2A-Version`` is one of 0.3. Below it, ``/rest``
serves HTTP+JSON of 1.0, and ``/rest/v1`` that of 0.3. There is no gRPC, and a request's ``tenant`` is ignored. A
bridged MCP server has no A2A endpoint.

For an ordinary skill, each task is a job that lives for ``--timeout``. Send JSON as a ``data`` part. A blocking
message waits until its task ends or asks, even past ``--wait``. For the skill's ``keep`` time, a repeated first
message gives the same task at any replica, and a repeated answer gives ``UnsupportedOperationError``. An answer
without ``posthouse.question`` in its metadata counts as one further, cancelled call in statistics and usage.
``ListTasks`` sorts by creation and lacks ``statusTimestampAfter``, and its ``totalSize`` covers the newest 2,000
jobs. There is no history, extended card or push notification.

A bridged agent has its own card, tasks and extensions. It gets the client's ``A2A-Extensions``, the version 1.0, and
no other header. A blocking message waits up to ``--timeout``, and a repeated message reaches the agent again.
``--max-result-mib`` limits each reply or event.

A failure of the gateway or the relay is an ``InternalError`` with the problem's ``code`` in its metadata. In
HTTP+JSON it has the problem's status and ``Retry-After``. An unknown skill or a refused token gets problem details.
A drain closes subscriptions at once, so subscribe again. Messages, and ``tasks/resubscribe`` of 0.3, have the grace
period.

Give Google ADK's ``RemoteA2aAgent`` the URL of a card, and Agent Framework's ``A2AAgent`` the endpoint. ADK stores
only a stream's last chunk, so that chunk repeats the whole artifact, up to 1 MiB. If a skill yields more, turn off
streaming in ADK's ``a2a_client_factory``."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import json
import logging
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable

from a2a.extensions.common import get_requested_extensions
from a2a.server import routes as sdk_routes
from a2a.server.context import ServerCallContext
from a2a.utils.error_handlers import build_rest_error_payload
from a2a.utils.errors import InvalidRequestError
from sse_starlette import EventSourceResponse
from sse_starlette.event import ensure_bytes
from starlette.requests import ClientDisconnect, Request
from starlette.responses import JSONResponse, Response
from starlette.routing import BaseRoute, Route
from starlette.types import Receive, Scope, Send

from ..._a2a_bridge.client import KNOWN_STATES
from ..._a2a_bridge.forwarder import UniformHandler
from ..._a2a_bridge.wire import VERSION, Message
from ..._bridge.link import Replica
from ..._bridge.tables import Recent
from ..._commands import PROTOCOL_TAG
from ..context import Gateway
from ..events import EventStream, disconnection, send_body
from ..problems import Problem
from .cards import OLDER_VERSION, REST_PATH
from .visit import Visit

# The SDK would take a parameter with the name `tenant` for A2A's own.
_PATH = "/a2a/{owner}/{skill}"
_CARD_PATH = "/.well-known/agent-card.json"
_VISIT = "posthouse.a2a"
# A card requires a token, so a shared cache must not store it.
_CARD_CACHING = "private, max-age=60"
_STATUS_NAMES = {429: "RESOURCE_EXHAUSTED", 503: "UNAVAILABLE", 504: "DEADLINE_EXCEEDED"}

_Answer = Callable[[Request], Awaitable[Response]]


@contextlib.asynccontextmanager
async def routes(gateway: Gateway) -> AsyncIterator[list[BaseRoute]]:
    # The SDK logs each bad request with a traceback and the user's unescaped text.
    logging.getLogger("a2a").setLevel(logging.CRITICAL)
    homes: Recent[Replica | None] = Recent(KNOWN_STATES)
    shared = {"request_handler": _Handler(), "context_builder": _Contexts(), "enable_v0_3_compat": True}
    made = [
        # A card for both versions would not fit the schema of 1.0, and clients of either name no version for a card.
        Route(_PATH + _CARD_PATH, functools.partial(_card, VERSION)),
        Route(f"{_PATH}/v{OLDER_VERSION}{_CARD_PATH}", functools.partial(_card, OLDER_VERSION)),
        *sdk_routes.create_jsonrpc_routes(rpc_url=_PATH, **shared),
        # An HTTP client with the endpoint as its base URL adds a slash.
        *sdk_routes.create_jsonrpc_routes(rpc_url=_PATH + "/", **shared),
        *sdk_routes.create_rest_routes(path_prefix=_PATH + REST_PATH, **shared),
    ]
    # The SDK's mount for A2A's tenants would match every path of the gateway.
    served = [one for one in made if isinstance(one, Route)]
    yield [Route(one.path, _Endpoint(gateway, homes, one.endpoint), methods=one.methods) for one in served]


class _Handler(UniformHandler):
    def events(self, method: str, params: Message, context: Message) -> AsyncGenerator[Message, None]:
        visit: Visit = context.state[_VISIT]
        return visit.events(method, params, context)


class _Contexts(sdk_routes.ServerCallContextBuilder):  # type: ignore[misc]
    def build(self, request: Request) -> Message:
        headers = {"a2a-version": request.headers.get("a2a-version", "")}
        return ServerCallContext(
            state={_VISIT: request.scope[_VISIT], "headers": headers},
            requested_extensions=get_requested_extensions(request.headers.getlist("a2a-extensions")),
        )


async def _card(version: str, request: Request) -> Response:
    card = await request.scope[_VISIT].card(version)
    (route,) = sdk_routes.create_agent_card_routes(card, cache_control=_CARD_CACHING)
    answer: _Answer = route.endpoint
    return await answer(request)


class _Endpoint:
    """Runs one of the SDK's routes for the skill in the path, and sends its response as the other fronts do."""

    def __init__(self, gateway: Gateway, homes: Recent[Replica | None], answer: _Answer) -> None:
        self._gateway = gateway
        self._homes = homes
        self._answer = answer

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        skill = await self._gateway.offer.find("{owner}/{skill}".format_map(scope["path_params"]))
        if skill.tags.get(PROTOCOL_TAG) == "mcp":
            raise Problem(404, "not_found", f"the skill is an MCP server: connect to /mcp/{skill.name}")
        async with Visit(self._gateway, scope, skill, self._homes) as visit:
            response = await self._while_connected(Request({**scope, _VISIT: visit}, receive))
            if isinstance(response, EventSourceResponse):
                events = (ensure_bytes(one, "\n") async for one in response.body_iterator)
                # A message's stream has the drain's grace period, because few clients resume one.
                ends_at = self._gateway.draining if visit.method == "subscribe" else None
                await EventStream(events, ends_at)(scope, receive, send)
                return
            if response.status_code == 500:
                response = _with_true_status(response, visit)
            response.headers.setdefault("Cache-Control", "no-store")
            await send({"type": "http.response.start", "status": response.status_code, "headers": response.raw_headers})
            await send_body(send, bytes(response.body), is_last=True)

    async def _while_connected(self, request: Request) -> Response:
        await request.body()
        answering = asyncio.ensure_future(self._answer(request))
        leaving = asyncio.create_task(disconnection(request.receive))
        try:
            await asyncio.wait([answering, leaving], return_when=asyncio.FIRST_COMPLETED)
            if not answering.done():
                raise ClientDisconnect
            return answering.result()
        except UnicodeEncodeError:
            # The SDK repeats the request's id in its response.
            raise Problem(400, "bad_request", "the request has a lone surrogate") from None
        finally:
            answering.cancel()
            leaving.cancel()
            await asyncio.wait([answering, leaving])


def _with_true_status(response: Response, visit: Visit) -> Response:
    """In HTTP+JSON, the SDK has the status 500 for some malformed requests, and for all that A2A has no error for."""
    if not visit.method:
        body = build_rest_error_payload(InvalidRequestError("the request's body or query is malformed"))
        return JSONResponse(body, 400, media_type=response.media_type)
    if not (problem := visit.problem):
        return response
    body = json.loads(bytes(response.body))
    body["error"] |= {"code": problem.status, "status": _STATUS_NAMES.get(problem.status, "UNKNOWN")}
    return JSONResponse(body, problem.status, problem.headers, response.media_type)
