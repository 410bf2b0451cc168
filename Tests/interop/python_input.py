#!/usr/bin/env python3
"""The Python package accepts input as people give it, refuses the rest, and says what went wrong."""

import array
import asyncio
import logging
import math
import pathlib
import shutil
import socket
import sys

from kit.node import poll
from kit.package import SOON, Case, raised, run_cases, use_package


def code(error: Exception | None) -> tuple[str, str]:
    return type(error).__name__, getattr(error, "code", "")


PATHS = """
import os, pathlib
home = pathlib.Path(SETTINGS["data_dir"])
os.environ.update(HOME=str(home), SKYTALE_DATA_DIR="~/state\\n")
os.chdir(os.path.dirname(__file__))
ids = set()
for given in ("~/state", home / "state", pathlib.Path("~/state"), ""):
    with SkytaleChannelManager(**{**SETTINGS, "data_dir": given}) as manager:
        ids.add(manager.peer_id)
os.environ.update(SKYTALE_DATA_DIR=" ", XDG_STATE_HOME="", SKYTALE_REGISTRY="\\n")
SkytaleClient(**{**SETTINGS, "data_dir": "", "registry": None}).close()
print(len(ids))
"""


def paths(case: Case) -> None:
    done, home = case.program(PATHS), pathlib.Path(case.settings("bob")["data_dir"])
    case.check("~ and Path name one directory", done.stdout == "1\n" and (home / "state").is_dir(), done)
    case.check("a blank variable is unset", (home / ".local/state/posthouse").is_dir())


def whitespace(case: Case) -> None:
    room = case.client("alice").create_channel(case.room)
    padded = {name: f" {case.settings('bob')[name]}\r\n" for name in ("endpoint", "api_url", "api_key", "registry")}
    case.client("bob", **padded).join_with_token(case.room, f"\t{room.invite()}\n", SOON).send(b"in", SOON)
    case.same("keys, addresses and invitations may have whitespace around them", room.receive(SOON), b"in")


def names(case: Case) -> None:
    alice, bob = case.client("alice"), case.client("bob")
    for name in (case.room + suffix for suffix in (" 1", "c++&100%", "#caf\u00e9?")):
        if raised(alice.create_channel, name) is None:
            error = raised(bob.join_with_token, name, alice.create_channel(name).invite(), 8)
            case.check(f"{name}, which create accepts, can be joined", error is None, error)
    case.check(
        "text that is not Unicode is refused", isinstance(raised(alice.create_channel, "acme/a/\udc80"), ValueError)
    )


def payloads(case: Case) -> None:
    from posthouse import aio

    (room,) = case.channels()
    bob = case.client("bob")
    channel = bob.create_channel(case.room)
    manager = case.manager("carol")
    manager.create(case.room + "2")
    calls = {
        "send": room.send,
        "post": room.post,
        "asyncio's send": lambda value: asyncio.run(aio.Channel(room).send(value)),
        "add_member": room.add_member,
        "join_channel": lambda value: bob.join_channel(case.room + "3", value),
        "the manager's send": lambda value: manager.send(case.room + "2", 5 if value == "text" else value),
    }
    for name, call in calls.items():
        errors = [type(raised(call, value)) for value in (5, True, "text", None, [1, 2], {})]
        case.same(f"{name} refuses what is not bytes-like", errors, [TypeError] * 6)
    for value in (bytearray(b"ab"), memoryview(b"a-b-")[::2], array.array("B", b"ab")):
        room.post(value)
    case.same("other bytes-like objects arrive", [channel.receive(SOON) for _ in range(3)], [b"ab"] * 3)


NUMBERS = """
from posthouse import FoundAgent
client = SkytaleClient(**SETTINGS)
channel = client.create_channel(ROOM)
sent = channel.send(b"x")
nobody = FoundAgent("x", "x", "", (), "")
calls = [
    lambda n: channel.invite(max_uses=n, timeout=5), lambda n: channel.invite(ttl=n, timeout=5),
    lambda n: client.discover("x", limit=n, timeout=5), lambda n: sent.wait_for_readers(n, 0.01),
    lambda n: channel.orders.readers(n).run(5), lambda n: channel.invite_agent(nobody, n),
    lambda n: client.join_with_token(ROOM, "x", n), lambda n: client.join_added(ROOM, n),
]
for call in calls:
    for number in (-1, 0, 0.5, 2**31, 2**63, -2**63, 10**400, 1e300, float("inf"), -float("inf"), float("nan"), "1"):
        try:
            call(number)
        except (SkytaleError, ValueError, TypeError):
            pass
print(channel.send(b"y", 20) > sent)
"""


def numbers(case: Case) -> None:
    done = case.program(NUMBERS)
    case.check("no number ends the process", done.stdout.strip() == "True", (done.returncode, done.stderr[:1000]))
    client = case.client("alice")
    room = client.create_channel(case.room + "2")
    error = raised(room.send(b"x").wait_for_readers, 1, None)
    case.same("a wait without end for readers that do not exist is refused", code(error)[0], "ChannelError")
    calls = (room.receive, room.flush, client.receive_offer, client.close, lambda timeout: room.send(b"x", timeout))
    errors = {(type(raised(call, math.nan)), type(raised(call, "1"))) for call in calls}
    case.same("a timeout that is no number is refused", errors, {(ValueError, TypeError)})
    case.check(
        "a negative one has passed, an infinite one never does", room.receive(-1) is None and room.send(b"x", math.inf)
    )


def unknown_channels(case: Case) -> None:
    from posthouse import ChannelError, aio

    manager = case.manager("bob")
    manager.create(case.room)
    for name in (case.room + "x", "room"):
        error = raised(manager.send, name, "hello")
        is_clear = all(words in str(error) for words in (repr(name), case.room, "join"))
        case.check(f"the unknown channel {name} is named, with a remedy", is_clear, error)
        case.check("as a KeyError and a ChannelError", isinstance(error, KeyError) and isinstance(error, ChannelError))
    manager.close()
    bob = case.client("bob")
    case.same(
        "a client lists stored channels", (bob.channels(), asyncio.run(aio.Client(bob).channels())), ([case.room],) * 2
    )
    case.check("and opens them", bob.open_channel(case.room) is bob.open(case.room))
    case.same("but no others", code(raised(bob.open_channel, case.room + "x")), ("ChannelError", "not_found"))
    bob.open(case.room).leave()
    case.same("one that it has left is not listed", bob.channels(), [])


def taken_names(case: Case) -> None:
    (room,) = case.channels()
    shutil.rmtree(case.settings("bob")["data_dir"])
    bob = case.manager("bob")
    case.same(
        "create on another agent's channel is refused",
        code(raised(bob.create, case.room)),
        ("ChannelError", "channel_taken"),
    )
    case.check("which goes on", room.send(b"still here", SOON))
    bob.create(case.room, replace=True)
    case.same("unless the program asks to replace it", bob.members(case.room), ["bob"])


def wrong_address(case: Case) -> None:
    from posthouse import aio

    # Bound and not listening: connections are refused.
    unused = case.enter_context(socket.socket())
    unused.bind(("127.0.0.1", 0))
    address = f"127.0.0.1:{unused.getsockname()[1]}"
    bob = case.client("bob", endpoint=f"http://{address}")
    channel = bob.create_channel(case.room)
    raised(channel.send, b"x", 0.1)
    state = poll(SOON, lambda: (now := bob.connection_state()).error and now, 0.01)
    case.check(
        "the connection's state has address and cause",
        state and address in state.address and state.state != "connected",
        state,
    )
    posting = channel.post(b"x")
    calls = {
        "send": lambda: channel.send(b"x", 0.05),
        "asyncio's send": lambda: asyncio.run(aio.Channel(channel).send(b"x", 0.05)),
        "rotate_keys": lambda: channel.rotate_keys(0.05),
        "sent": lambda: posting.sent(0.05),
        "flush": lambda: channel.flush(0.05),
        "close": lambda: bob.close(0.05),
    }
    for name, call in calls.items():
        error = raised(call)
        is_clear = address in str(error) and "refused" in str(error).lower()
        case.check(
            f"the timeout of {name} has address and cause",
            is_clear and code(error) == ("TransportError", "timeout"),
            error,
        )
    case.check("the failure is logged", poll(5, lambda: case.log.has(address, logging.DEBUG), 0.01))


def connects(case: Case) -> None:
    bob = case.manager("bob")
    bob.create(case.room)
    bob.send(case.room, "x")
    case.same("a manager says that it is connected", bob.connection_state().state, "connected")
    case.check("and logs it", poll(5, lambda: case.log.has("connected", logging.DEBUG), 0.01))


def wrong_key(case: Case) -> None:
    from posthouse import AuthError

    case.channels()
    bob = case.client("bob", api_key="sk_live_wrong", contact="acme/contacts")
    channel = bob.create_channel(case.room)
    calls = {
        "receive": channel.receive,
        "send": lambda timeout: channel.send(b"x", timeout),
        "receive_offer": bob.receive_offer,
    }
    for name, call in calls.items():
        error = raised(call, 8)
        case.check(f"a refused key raises AuthError from {name}", isinstance(error, AuthError), repr(error))


CASES = [paths, whitespace, names, payloads, numbers, unknown_channels, taken_names, wrong_address, connects, wrong_key]

if __name__ == "__main__":
    sys.exit(run_cases("input and errors in Python", use_package(__doc__), CASES))
