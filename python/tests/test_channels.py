"""The channels of `Agent` and `BlockingAgent`."""

import asyncio
from unittest import mock

import pytest
from harness.package import SOON, Sandbox, code_of
from posthouse import Agent, BlockingAgent
from posthouse._backend.events import parse


@pytest.mark.quick
def test_an_invited_agent_joins_as_a_verified_member(sandbox, new_agent):
    alice, bob = new_agent("alice"), new_agent("bob")
    room = alice.create_channel(sandbox.room)
    joined = bob.join_channel(sandbox.room, room.invite_verified())
    room.send(b"hello")
    assert (joined.receive(SOON), joined.protection().requires_verified) == (b"hello", True)


def settings_of(sandbox: Sandbox, name: str) -> dict[str, str]:
    return sandbox.relay.settings(name) | {"credential": sandbox.relay.credential(name)}


def test_a_blocking_agent_adds_members_and_replaces_channels(sandbox):
    alice, bob, carol = (sandbox.enter_context(BlockingAgent(**settings_of(sandbox, name))) for name in "abc")
    bob.offer_key_packages()
    room = alice.create_channel(sandbox.room, SOON)
    room.add_agent("b", timeout=SOON)
    bob.join_added(sandbox.room, SOON).send(b"here", SOON)
    assert room.receive(SOON) == b"here", "an added agent joins"
    assert bob.connection_state().state == "connected", "and is connected"
    assert code_of(carol.create_channel, sandbox.room, SOON) == "channel_taken", "the name is taken"
    assert carol.create_channel(sandbox.room, SOON, replace=True).send(b"new", SOON), "unless it is replaced"


async def test_an_async_agent_adds_members_and_replaces_channels(sandbox):
    alice, bob, carol = (Agent(**settings_of(sandbox, name)) for name in "def")
    async with alice, bob, carol:
        await bob.offer_key_packages()
        room = await alice.create_channel(sandbox.room, SOON)
        await room.add_agent("e", timeout=SOON)
        await (await bob.join_added(sandbox.room, SOON)).send(b"here", SOON)
        assert await room.receive(SOON) == b"here", "an added agent joins"
        assert (await bob.connection_state()).state == "connected", "and is connected"
        replaced = await carol.create_channel(sandbox.room, SOON, replace=True)
        assert await replaced.send(b"new", SOON), "a channel is replaced"


async def test_receipts_that_come_together_wake_the_event_loop_once(sandbox, settings):
    async with Agent(**settings("alice")) as alice:
        room = await alice.create_channel(sandbox.room, SOON)
        port = room._requests.port
        receipts = []
        with mock.patch.object(port, "receive", receipts.append):
            sending = asyncio.gather(*(room.send(b"hello", SOON) for _ in range(8)))
            async with asyncio.timeout(SOON):
                while len(parse(b"".join(receipts))) < 8:
                    await asyncio.sleep(0.01)
        loop = asyncio.get_running_loop()
        with mock.patch.object(loop, "call_soon_threadsafe", wraps=loop.call_soon_threadsafe) as wake:
            port.receive(b"".join(receipts))
        assert wake.call_count == 1
        assert len(set(await sending)) == 8
