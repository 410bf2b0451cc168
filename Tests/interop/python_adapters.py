#!/usr/bin/env python3
"""Bridges, the MCP transport and the adapters for A2A and SLIM: each message arrives once, whatever its neighbours."""

import asyncio
import contextlib
import json
import sys

from kit.node import poll
from kit.package import SOON, Case, gather, raised, run_cases, until, use_package

DEEP = b"[" * 5000 + b"]" * 5000
# Payloads that are no JSON object, and headers that are no envelope's.
ODD_PAYLOADS = [DEEP, b'{"id":' + b"9" * 5000 + b"}", b"\xff\xfe{", b"[1]", b"null", b'"text"', b""]
ODD_HEADERS = [
    b'{"p":"mcp","ct":"x","md":' + DEEP + b"}",
    b'{"p":"mcp","ct":"x","md":[1]}',
    b'{"p":"mcp","ct":7}',
    b'{"p":["mcp"],"ct":"x"}',
    b'{"p":"mcp","ct":"x","md":{"n":' + b"9" * 5000 + b"}}",
    b'{"p":"\xff","ct":"x"}',
    b'["p"]',
]


def wrap(protocol: str, payload: bytes | dict[str, object]) -> bytes:
    from posthouse import Envelope, Protocol

    data = payload if isinstance(payload, bytes) else json.dumps(payload).encode()
    return Envelope(Protocol(protocol), "application/json", data).serialize()


def payloads(channel: object, count: int) -> list[bytes]:
    """Of the next envelopes."""
    from posthouse import Envelope

    return gather(lambda: [Envelope.deserialize(one).payload] if (one := channel.receive(5)) else [], count)


def numbers(count: int, start: int = 0) -> list[bytes]:
    return [b"%d" % number for number in range(start, count)]


def odd_envelopes(case: Case) -> None:
    from posthouse.integrations.slim import SLIMAdapter

    (room,) = case.channels()
    odd = [len(header).to_bytes(4, "little") + header for header in ODD_HEADERS]
    for message in (wrap("slim", b"before"), *odd, wrap("slim", b"after")):
        room.send(message)
    adapter = SLIMAdapter(case.manager("bob"))
    adapter.subscribe(case.room)
    got = gather(lambda: adapter.receive(case.room), len(odd) + 2)
    case.same("an odd header comes as raw bytes between its neighbours", got, [b"before", *odd, b"after"])
    case.same("SLIM payloads name their sender", {one.sender for one in got}, {"alice"})


def a2a(case: Case) -> None:
    from posthouse.integrations.a2a import SkytaleA2AAdapter

    name = "acme/a2a/odd"
    (room,) = case.channels(name)
    for message in (
        wrap("a2a", {"n": 1}),
        b"plain",
        *(wrap("a2a", one) for one in ODD_PAYLOADS),
        wrap("a2a", {"n": 2}),
    ):
        room.send(message)
    bob = case.bob(name)
    got = gather(lambda: SkytaleA2AAdapter(bob, "bob").receive_messages("odd"), 2)
    case.same("A2A: odd payloads take no neighbour along", got, [{"n": 1}, {"n": 2}])
    case.check("A2A: they are logged", case.log.has("not a JSON object"))
    bob.close()
    case.same("A2A: another protocol's message stays, and nothing else", case.unread(room), [b"plain"])


def transport(case: Case) -> None:
    from posthouse.integrations.mcp_transport import SkytaleTransport

    (room,) = case.channels()

    async def impatient() -> None:
        reader, got = SkytaleTransport(bob, case.room), []
        for number in range(10):
            with contextlib.suppress(TimeoutError):
                got.append(await asyncio.wait_for(reader.read(), 0.002))
            room.send(wrap("mcp", ODD_PAYLOADS[number % len(ODD_PAYLOADS)]))
            room.send(wrap("mcp", {"id": number}))
        with contextlib.suppress(TimeoutError):
            while len(got) < 10:
                got.append(await asyncio.wait_for(reader.read(), 3))
        case.same("MCP: cancelled reads and odd payloads lose nothing", got, [{"id": n} for n in range(10)])
        waiting = asyncio.ensure_future(reader.read())
        await asyncio.sleep(0)
        await reader.close()
        (ended,) = await asyncio.wait_for(asyncio.gather(waiting, return_exceptions=True), 5)
        case.check("MCP: close ends a read", isinstance(ended, RuntimeError), ended)

    async def read_one() -> object:
        reader = SkytaleTransport(bob, case.room)
        try:
            return (await asyncio.wait_for(reader.read(), 3))["id"]
        finally:
            await reader.close()

    bob = case.bob()
    asyncio.run(impatient())
    for name in "abc":
        room.send(wrap("mcp", {"id": name}))
    case.same("MCP: the next transport reads on", [asyncio.run(read_one()), asyncio.run(read_one())], ["a", "b"])
    bob.close()
    case.same("MCP: and so does the next run", case.unread(room), [wrap("mcp", {"id": "c"})])


def bridges(case: Case) -> None:
    from posthouse import Protocol
    from posthouse.bridge import ProtocolBridge

    names = [case.room + suffix for suffix in ("", "-a2a", "-mcp", "-copy")]
    room, *targets = case.channels(*names)

    def start() -> object:
        bob = case.bob(*names)
        for name, protocol in zip(names[1:], (Protocol.A2A, Protocol.MCP, Protocol.MCP), strict=True):
            ProtocolBridge(bob).bridge(case.room, name, protocol, Protocol.SLIM)
        return bob

    room.send(b"for the program")
    for run, sent in enumerate((numbers(20), numbers(25, 20), numbers(30, 25))):
        for payload in sent:
            room.post(wrap("a2a", payload))
            room.post(wrap("mcp", payload))
        room.flush()
        bob = start()
        got = [payloads(target, len(sent)) for target in targets]
        case.same(f"three bridges on one source each get their messages once (run {run + 1})", got, [sent] * 3)
        if run == 2:
            case.same("another protocol's message stays over restarts", bob.receive(case.room), ["for the program"])
        bob.close()
    case.same("then nothing is left", case.unread(room), [])


def bridge_stops(case: Case) -> None:
    from posthouse import Envelope, Protocol
    from posthouse.bridge import ProtocolBridge

    room, target = case.channels(case.room, case.room + "-to")
    for payload in numbers(200):
        room.post(wrap("a2a", payload))
    room.flush()
    bob = case.bob(room.name, target.name)
    bridge = ProtocolBridge(bob)
    bridge.bridge(room.name, target.name, Protocol.A2A, Protocol.SLIM)
    first = target.receive(SOON)
    bridge.stop()
    bob.send(target.name, "stopped")
    bob.close()
    both = [first, *until(target, b"stopped"), *case.unread(room)]
    case.same(
        "after stop() each message is in the target or unread",
        [Envelope.deserialize(one).payload for one in both],
        numbers(200),
    )


def bridge_failures(case: Case) -> None:
    from posthouse import Protocol
    from posthouse.bridge import ProtocolBridge

    room, target = case.channels(case.room, case.room + "-to")
    bob = case.bob(room.name, target.name)
    bridge = ProtocolBridge(bob)
    bridge.bridge(room.name, target.name, Protocol.MCP, Protocol.A2A)
    # As JSON text, each of these bytes takes six.
    large = wrap("mcp", b"\1" * (1 << 20))
    odd = [*ODD_PAYLOADS, b'{"result":{"content":5}}']
    for message in (*(wrap("mcp", one) for one in odd), large, wrap("mcp", {"result": "last"})):
        room.send(message)
    got = payloads(target, len(odd) + 1)
    case.check("a bridge goes on behind odd messages", len(got) == len(odd) + 1 and b"last" in got[-1], len(got))
    case.same("one that is too large is reported", [error.code for error in bridge.errors], ["too_large"])
    target.close_for_all()
    poll(SOON, lambda: raised(bob.receive, target.name, 0), 0.01)
    room.send(wrap("mcp", b"late"))
    case.check("a target that has ended is logged", poll(SOON, lambda: case.log.has("-to ended"), 0.01))
    bob.close()
    case.check("what did not reach the target is still unread", case.unread(room) == [large, wrap("mcp", b"late")])


CASES = [odd_envelopes, a2a, transport, bridges, bridge_stops, bridge_failures]

if __name__ == "__main__":
    sys.exit(run_cases("adapters in Python", use_package(__doc__), CASES))
