"""The catalogue has the protocol of a bridged skill, and the words of its server."""

import asyncio
import functools
import types

import pytest
from harness.package import SOON
from posthouse import Agent, CallError
from posthouse._calls import skill_server
from posthouse.integrations._bridge.wire import FOR_USER, NO_OBJECT


@pytest.fixture
def record(skill, settings):
    async def serve(handler, **options):
        async with Agent(**settings("worker")) as agent, asyncio.timeout(SOON):
            agent.skill(skill, **options)(handler)
            await agent.start()
            while not (found := [one for one in await agent.search(skill) if one.skill == skill]):
                await asyncio.sleep(0.05)
            return found[0]

    return serve


def desk(count=1, text="Books tickets.", example="To Rome"):
    a2a = pytest.importorskip("a2a.types")
    from posthouse.integrations import a2a_skill

    skills = [a2a.AgentSkill(id=f"s{n}", description=text, tags=["train"], examples=[example]) for n in range(count)]
    card = a2a.AgentCard(name="Desk", description=text, skills=skills)
    return a2a_skill.handler(types.SimpleNamespace(on_message_send=None), card)


async def test_a_wrapped_handler_has_the_words_of_its_card(record):
    handler = desk()
    found = await record(functools.wraps(handler)(lambda call: handler(call)), tags={"team": "rail"})
    assert found.description == "Desk: Books tickets.\n- s0: Books tickets. (train)"
    assert found.tags == {"protocol": "a2a", "team": "rail"} and list(found.examples) == ["To Rome"]


async def test_explicit_options_win(record):
    found = await record(desk(), description="", tags={"protocol": "own"})
    assert (found.description, found.tags, list(found.examples)) == ("", {"protocol": "own"}, [])


@pytest.mark.parametrize("examples", [[], ["x" * 2_000] * 9])
async def test_a_huge_card_fits_beside_large_options(record, examples):
    tags = {f"z{n}": "v" * 256 for n in range(32)}
    found = await record(desk(200, "é\0" * 5_000, "é" * 1_000), tags=tags, examples=examples)
    assert "- s199: é" in found.description and found.tags == tags
    assert found.examples[0] == (examples or ["é" * 1_000])[0]


async def test_a_silent_server_starts_without_words(record, log, monkeypatch):
    pytest.importorskip("mcp")
    from posthouse.integrations import mcp_skill

    monkeypatch.setattr(skill_server, "DESCRIBE_SECONDS", 0.05)
    server = types.SimpleNamespace(create_initialization_options=dict, run=lambda *_: asyncio.Event().wait())
    found = await record(mcp_skill.handler(server))
    assert (found.description, found.tags) == ("", {"protocol": "mcp"}) and log.has("omits the description")


async def test_a_request_for_a_user_is_refused_without_the_claim(skill, settings):
    async with Agent(**settings("worker")) as agent:
        agent.skill(skill)(desk())
        await agent.start()
        with pytest.raises(CallError, match=NO_OBJECT):
            await agent.call(skill, [FOR_USER, {"method": "get_agent_card"}], timeout=SOON)
