"""An agent names its back end, and says at once what that back end lacks."""

import os
import sys

import pytest
from harness.backend import is_module
from harness.package import SOON, raised
from harness.serving import echo
from posthouse import BlockingAgent, Health


@pytest.mark.quick
def test_health_names_the_back_end(settings):
    agent = BlockingAgent(**settings("alice"))
    assert agent.health.backend == ""
    with agent:
        assert agent.health.backend == ("wasm" if is_module() else "native")
        assert agent.health == Health(True, "", {}), "a released program's comparison holds"


@pytest.mark.quick
def test_channels_work_or_say_that_they_require_the_native_library(sandbox, new_agent):
    agent = new_agent("alice")
    manager = sandbox.manager("bob")
    room = f"{sandbox.room}-bob"
    for error in (
        raised(agent.create_channel, sandbox.room, SOON),
        raised(agent.open_channel, sandbox.room, SOON),
        raised(manager.key_package),
        raised(manager.create, room, SOON),
        raised(manager.send, room, "hello"),
        raised(manager.receive, room, 0),
    ):
        if is_module():
            assert error.code == "unimplemented" and "native" in str(error) and error.remedy
        else:
            assert error is None


async def test_the_mcp_server_offers_the_tools_that_work(relay, skill, serving, tmp_path):
    from mcp import ClientSession, StdioServerParameters, stdio_client

    serving(echo)
    own = {"POSTHOUSE_URL": relay.api_url, "POSTHOUSE_API_KEY": relay.api_key, "POSTHOUSE_DATA_DIR": str(tmp_path)}
    arguments = ["-m", "posthouse.integrations.mcp"]
    server = StdioServerParameters(command=sys.executable, args=arguments, env=os.environ | own)
    async with stdio_client(server) as streams, ClientSession(*streams) as session:
        await session.initialize()
        names = [tool.name for tool in (await session.list_tools()).tools]
        result = await session.call_tool("posthouse_call", {"skill": skill, "text": "日本"})
    assert ("skytale_send" in names, result.content[0].text) == (not is_module(), '"日本"')
