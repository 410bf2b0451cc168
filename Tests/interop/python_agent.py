#!/usr/bin/env python3
"""Agent and BlockingAgent: added members, replaced channels, a test relay's credential, and the log of errors."""

import asyncio
import io
import logging
import os
import sys
from unittest import mock

from kit.package import SOON, Case, code_of, run_cases, use_package

ARGUMENTS = use_package(__doc__)

from posthouse import Agent, BlockingAgent, Call, HandlerError  # noqa: E402
from posthouse.testing import Relay  # noqa: E402


def settings_of(case: Case, name: str) -> dict[str, str]:
    return case.relay.settings(name) | {"credential": case.relay.credential(name)}


def blocking_channels(case: Case) -> None:
    alice, bob, carol = (case.enter_context(BlockingAgent(**settings_of(case, name))) for name in "abc")
    bob.offer_key_packages()
    room = alice.create_channel(case.room, SOON)
    room.add_agent("b", timeout=SOON)
    bob.join_added(case.room, SOON).send(b"here", SOON)
    case.same("an added agent joins", room.receive(SOON), b"here")
    case.same("and is connected", bob.connection_state().state, "connected")
    case.same("the name is taken", code_of(carol.create_channel, case.room, SOON), "channel_taken")
    case.check("unless it is replaced", carol.create_channel(case.room, SOON, replace=True).send(b"new", SOON))


def async_channels(case: Case) -> None:
    async def run() -> None:
        alice, bob, carol = (Agent(**settings_of(case, name)) for name in "def")
        async with alice, bob, carol:
            await bob.offer_key_packages()
            room = await alice.create_channel(case.room, SOON)
            await room.add_agent("e", timeout=SOON)
            await (await bob.join_added(case.room, SOON)).send(b"here", SOON)
            case.same("an added agent joins", await room.receive(SOON), b"here")
            case.same("and is connected", (await bob.connection_state()).state, "connected")
            replaced = await carol.create_channel(case.room, SOON, replace=True)
            case.check("a channel is replaced", await replaced.send(b"new", SOON))

    asyncio.run(run())


def leftover_variables(case: Case) -> None:
    other = case.enter_context(Relay())
    variables = {"URL": other.api_url, "API_KEY": other.api_key, "RELAY": other.endpoint, "REGISTRY": other.registry}
    case.enter_context(mock.patch.dict(os.environ, {f"POSTHOUSE_{name}": value for name, value in variables.items()}))
    line = case.relay.credential("pinned", "echo")

    def reaches(relay: Relay, **settings: str) -> bool:
        with BlockingAgent(**settings) as agent:
            agent.skill("echo")(lambda call: call.input)
            agent.start()
            return agent.call("echo", 1, timeout=SOON) == 1 and relay.endpoint.endswith(
                agent.connection_state().address
            )

    case.check("a test relay's credential ignores variables", reaches(case.relay, credential=line))
    case.check("but not arguments", reaches(other, credential=line, url=other.api_url, api_key=other.api_key))
    case.check("variables override any other credential", reaches(other, credential=str(line)))


def tracebacks(case: Case) -> None:
    handler = logging.StreamHandler()
    logging.getLogger("posthouse").addHandler(handler)
    case.callback(logging.getLogger("posthouse").removeHandler, handler)
    agent = case.enter_context(BlockingAgent(**case.relay.settings("failing")))

    @agent.skill("fail")
    def fail(call: Call) -> None:
        raise HandlerError("no lamps") if call.input == "deliberate" else LookupError("no lamps")

    agent.start()
    for kind, has_traceback in (("deliberate", False), ("unexpected", True)):
        handler.setStream(log := io.StringIO())
        case.same(f"{kind}: the call fails", code_of(agent.call, "fail", kind), "call_failed")
        logged = [part in log.getvalue() for part in ("call id", "Error: no lamps", "Traceback")]
        case.same(f"{kind}: the id, the text and the traceback in the log", logged, [True, True, has_traceback])


if __name__ == "__main__":
    sys.exit(run_cases("python-agent", ARGUMENTS, [blocking_channels, async_channels, leftover_variables, tracebacks]))
