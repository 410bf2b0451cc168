"""Offers an MCP skill over Streamable HTTP, which is the only transport of the conformance suite.

The HTTP layer is that of the SDK, version 2. The two functions by which it reaches its server lead to the skill."""

import asyncio
import contextlib
from unittest import mock

import anyio
from mcp import MCPError
from mcp.server import Server, _streamable_http_modern, streamable_http_manager
from mcp.shared.message import ServerMessageMetadata
from posthouse.integrations import mcp_skill
from posthouse.integrations._mcp_bridge import messages


class Gateway:
    def __init__(self, agent, skill):
        self._agent = agent
        self._skill = skill
        # The links of the open subscriptions, which the requests that cause their changes must share.
        self._listening = []

    @contextlib.contextmanager
    def app(self):
        async def unused(*_):
            raise AssertionError("a request has bypassed the skill")

        with (
            mock.patch.object(_streamable_http_modern, "serve_one", self._serve_one),
            mock.patch.object(streamable_http_manager, "serve_loop", self._serve_session),
        ):
            # The HTTP layer checks a tool's headers only if its server can list tools.
            yield Server("gateway", on_list_tools=unused).streamable_http_app()

    async def _serve_session(self, _, from_client, to_client, **__):
        running = []

        async def answer(reading):
            async for sent in reading:
                if messages.is_response(messages.dump(sent)):
                    running.remove(sent.message.id)
                elif running:
                    sent.metadata = ServerMessageMetadata(related_request_id=running[-1])
                await to_client.send(sent)

        async with mcp_skill.connect(self._agent, self._skill) as (reading, writing):
            answering = asyncio.create_task(answer(reading))
            try:
                with contextlib.suppress(anyio.ClosedResourceError):
                    async for sent in from_client:
                        if messages.is_request(messages.dump(sent)):
                            running.append(sent.message.id)
                        await writing.send(sent)
            finally:
                answering.cancel()

    async def _serve_one(self, _, exchange, method, params, **__):
        """Each request has a connection of its own, so a question's answer has to search for its replica."""
        link = self._listening[-1] if self._listening else mcp_skill.Link(self._agent, self._skill)
        async with contextlib.AsyncExitStack() as stack:
            with mock.patch.object(mcp_skill, "Link", lambda *_: link):
                reading, writing = await stack.enter_async_context(mcp_skill.connect(self._agent, self._skill))
            if method == messages.LISTEN:
                self._listening.append(link)
                stack.callback(self._listening.remove, link)
            request = {"jsonrpc": "2.0", "id": exchange.request_id, "method": method, "params": params}
            await writing.send(messages.load(request))
            while not messages.is_response(message := messages.dump(await reading.receive())):
                await exchange.notify(message["method"], message.get("params"))
        if "error" in message:
            raise MCPError(**message["error"])
        return message["result"]
