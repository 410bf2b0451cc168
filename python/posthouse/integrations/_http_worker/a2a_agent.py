"""Puts an A2A agent behind the A2A bridge. Only JSON-RPC is used, as HTTP+JSON has a caller's ids in its paths.

The agent can speak A2A 1.0 or 0.3, as the server of Google ADK's ``to_a2a`` does. The worker reads
``.well-known/agent-card.json`` below the URL, or else at the origin, and never uses a host that the card names.
Callers get the card without the service's addresses, security schemes and signatures. The URIs of extensions stay.
A2A's ``tenant`` is always the card's.

The worker gives each message a ``contextId`` that proves its caller, and checks each task against it."""

from __future__ import annotations

import contextlib
import json
import math
import urllib.parse
from collections.abc import AsyncGenerator, AsyncIterator

import httpx
from a2a import types
from a2a.client.card_resolver import parse_agent_card
from a2a.client.errors import A2AClientError
from a2a.client.transports.jsonrpc import JsonRpcTransport
from a2a.compat.v0_3.jsonrpc_transport import CompatJsonRpcTransport
from a2a.utils import errors
from google.protobuf.json_format import MessageToDict, ParseDict, ParseError

from ...call import Handler, running_call
from .. import a2a_skill
from .._a2a_bridge import wire
from .._a2a_bridge.forwarder import UniformHandler, client_context, results_of
from .._a2a_bridge.wire import Message
from .._bridge.wire import OutcomeUnknown
from .headers import call_headers, caller_headers, is_safe
from .options import Options
from .reply import EVENT_STREAM, InvalidResponse, Reply, ResponseCut, ResponseTooLarge, parse_json
from .service import DOWN_SECONDS, HIDDEN, Service, hide, is_temporary

CARD_PATH = b"/.well-known/agent-card.json"
CARD_BYTES = 1 << 20

# The SDK's transport gets this URL, so that none of its errors can quote the real one.
_PLACEHOLDER = "http://service.invalid/"
_PASSED_HEADERS = ("accept", "content-type", "a2a-extensions", "x-a2a-extensions")


class _Exchange(httpx.AsyncBaseTransport):
    """Sends one request of the SDK through the ``Service``, with its limits."""

    def __init__(
        self, service: Service, path: bytes, headers: dict[str, str], wait_seconds: float, is_repeatable: bool
    ) -> None:
        self._service = service
        self._path = path
        self._headers = headers
        self._wait_seconds = wait_seconds
        self._is_repeatable = is_repeatable
        self.reply: Reply | None = None

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        headers = self._headers | {name: request.headers[name] for name in _PASSED_HEADERS if name in request.headers}
        reply = self.reply = await self._service.forward(
            "POST", headers, request.content, self._path, self._wait_seconds, is_repeatable=self._is_repeatable
        )
        if not reply.is_success:
            error = await self._service.error_of(reply)
            if not {"jsonrpc", "error"} <= error.data.keys():
                raise error
            return httpx.Response(200, content=json.dumps({name: error.data[name] for name in ("jsonrpc", "error")}))
        if reply.media_type == EVENT_STREAM and request.headers["accept"] == EVENT_STREAM:
            return httpx.Response(200, headers={"content-type": EVENT_STREAM}, content=self._events(reply))
        return httpx.Response(200, content=await reply.read())

    async def _events(self, reply: Reply) -> AsyncIterator[bytes]:
        async for name, data in reply.events():
            if name in ("message", "error") or _is_response(data):
                yield b"event: %s\ndata: %s\n\n" % (name.encode(), data.replace(b"\n", b" "))

    async def aclose(self) -> None:
        if self.reply:
            await self.reply.aclose()


def _is_response(data: bytes) -> bool:
    """Tells a foreign event, such as a ``ping``, from one of an agent that names each event after its content."""
    try:
        fields = parse_json(data)
    except InvalidResponse:
        return False
    return isinstance(fields, dict) and "jsonrpc" in fields and ("result" in fields or "error" in fields)


def _choose_interface(card: Message, path: str) -> Message:
    """Prefers the interface at the given path, and then A2A 1."""
    offered = [one for one in card.supported_interfaces if one.protocol_binding.upper() == "JSONRPC"]
    if not offered:
        raise ValueError("the agent's card has no JSON-RPC interface, which --a2a requires")
    return min(offered, key=lambda one: (path not in ("/", _path_of(one)), one.protocol_version.startswith("0.")))


def _path_of(interface: Message) -> str:
    return "/" + urllib.parse.urlsplit(str(interface.url)).path.lstrip("/")


class RemoteAgent(UniformHandler):
    def __init__(self, service: Service, card: Message, skill: str) -> None:
        self._service = service
        self._skill = skill
        self._interface = _choose_interface(card, service.url.path)
        self._is_older = self._interface.protocol_version.startswith("0.")
        # The card can supply a path that the operator has left out, but never a host.
        url = service.url.copy_with(path=_path_of(self._interface)) if service.url.path == "/" else service.url
        self._path = url.raw_path
        self.agent_card = self._for_callers(card)

    def _for_callers(self, given: Message) -> Message:
        """The card without the service's addresses, and without its authentication, which is the worker's business."""
        urls = [str(self._service.url), *(one.url for one in given.supported_interfaces)]
        card = ParseDict(hide(MessageToDict(given), urls), types.AgentCard())
        # A client activates an extension by its exact URI.
        for extension, original in zip(card.capabilities.extensions, given.capabilities.extensions, strict=True):
            extension.uri = original.uri
        for name in ("supported_interfaces", "signatures", "security_schemes", "security_requirements"):
            card.ClearField(name)
        for skill in card.skills:
            skill.ClearField("security_requirements")
        for holder, name in ((card, "documentation_url"), (card, "icon_url"), (card.provider, "url")):
            if HIDDEN in getattr(holder, name):
                holder.ClearField(name)
        card.supported_interfaces.extend(a2a_skill.interfaces(self._skill))
        return card

    async def events(self, method: str, params: Message, context: Message) -> AsyncGenerator[Message, None]:
        if not all(map(is_safe, context.requested_extensions)):
            raise errors.InvalidRequestError("an extension's URI must be printable ASCII")
        try:
            async with contextlib.aclosing(self._forward(method, params, context)) as events:
                async for event in events:
                    yield self._for_callers(event) if isinstance(event, types.AgentCard) else event
        except errors.A2AError as error:
            kind = errors.InternalError if isinstance(error, A2AClientError) else type(error)
            raise kind(self._service.redact(str(error)), data=self._service.redact(error.data)) from None
        except (ResponseCut, ResponseTooLarge, InvalidResponse) as error:
            raise OutcomeUnknown(str(error)) from None
        except NotImplementedError:
            raise errors.UnsupportedOperationError("the agent speaks A2A 0.3, which lacks this method") from None
        except (ParseError, ValueError, TypeError, LookupError, AttributeError):
            # The SDK's parsers quote the response.
            raise errors.InvalidAgentResponseError from None

    async def _forward(self, method: str, params: Message, context: Message) -> AsyncGenerator[Message, None]:
        reference = running_call.get(None)
        call = reference() if reference else None
        caller = context.state["caller"]
        headers = call_headers(call) if call and call.caller == caller else caller_headers(caller)
        headers["a2a-version"] = "0.3" if self._is_older else wire.VERSION
        is_plain = bool(call and call._service and call._service.has_one_result(call.input))
        begins_plain_task = is_plain and method == "send_message" and not params.message.task_id
        if begins_plain_task:
            # The bridge then polls the task, and has its id if the call is cancelled.
            params.configuration.return_immediately = True
        params.tenant = self._interface.tenant
        is_read = method.startswith(("get_", "list_", "subscribe"))
        # An ordinary call may be a job, whose caller is not there to try again.
        exchange = _Exchange(self._service, self._path, headers, math.inf if is_plain else DOWN_SECONDS, is_read)
        is_complete = method not in wire.STREAMS
        async with httpx.AsyncClient(transport=exchange, trust_env=False) as client:
            kind = CompatJsonRpcTransport if self._is_older else JsonRpcTransport
            send = getattr(kind(client, self.agent_card, _PLACEHOLDER), method)
            async with contextlib.aclosing(results_of(method, send(params, context=client_context(context)))) as events:
                async for event in events:
                    if begins_plain_task:
                        params.message.task_id = wire.task_id_of(event)
                    if method in wire.STREAMS and not isinstance(event, types.TaskArtifactUpdateEvent):
                        is_complete = wire.state_of(event) not in wire.RUNNING_STATES
                    yield event
        if not is_complete and not (exchange.reply and exchange.reply.is_framed):
            raise ResponseCut


async def _fetch_card(service: Service) -> Message:
    own, mark, query = service.url.raw_path.partition(b"?")
    for path in dict.fromkeys([own.rstrip(b"/") + CARD_PATH, CARD_PATH]):
        reply = await service.send("GET", {"a2a-version": wire.VERSION}, path=path + mark + query)
        async with contextlib.aclosing(reply):
            if reply.is_success:
                try:
                    return parse_agent_card(parse_json(await reply.read(CARD_BYTES)))
                except (ParseError, InvalidResponse):
                    raise ValueError(f"the agent's card at {path.decode()} is malformed") from None
            if is_temporary(error := await service.error_of(reply)):
                raise error
    raise ValueError(f"cannot read the agent's card at {CARD_PATH.decode()}: {error}")


async def handler(service: Service, options: Options, skill: str) -> Handler:
    agent = RemoteAgent(service, await service.when_up(lambda: _fetch_card(service)), skill)
    return a2a_skill.handler(agent, push_origins=options.push_origins, isolates_callers=True)
