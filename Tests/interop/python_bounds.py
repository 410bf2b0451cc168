#!/usr/bin/env python3
"""The Python package at its bounds: retention, a revoked key, long backlogs, messages that nothing reads, a fleet."""

import json
import os
import subprocess
import sys
import urllib.request

from kit.node import ROOT, poll
from kit.package import SOON, Case, gather, raised, run_cases, use_package


def retention(case: Case) -> None:
    from posthouse import ChannelError
    from posthouse.testing import Relay

    case.relay = case.enter_context(Relay(settings={"retention.messages": 100}))
    (room,) = case.channels()
    with case.manager("bob") as bob:
        room.send(b"before")
        # Now it is on bob's disk.
        bob.send(case.room, "here")
    # One at a time: retention drops whole batches.
    for _ in range(300):
        room.send(b"meanwhile")

    def first_place() -> int:
        tool = os.path.join(os.path.dirname(os.environ["POSTHOUSED"]), "posthouse")
        words = ["channel", "show", case.room, "-o", "json", "--admin-socket", f"{case.relay.directory}/admin.sock"]
        shown = json.loads(subprocess.check_output([tool, *words], timeout=SOON))
        return next(int(value) for name, value in shown.items() if name.startswith("first"))

    case.check("retention overtakes a reader", poll(90, lambda: first_place() > 20, 0.5))
    with case.manager("bob") as bob:
        bob.send(case.room, "back", SOON)
        case.same("the messages before the gap come first", bob.receive(case.room), ["before"])
        error = raised(bob.receive, case.room)
        case.check("then the gap is raised", isinstance(error, ChannelError) and error.code == "messages_lost", error)
    rest = case.unread(room)
    case.check("once, and the messages behind it follow", rest and set(rest) == {b"meanwhile"}, rest[:3])


def revoked_key(case: Case) -> None:
    from posthouse import AuthError

    def api(method: str, path: str, body: bytes | None = None) -> bytes:
        headers = {"Authorization": f"Bearer {case.relay.api_key}", "Content-Type": "application/json"}
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(urllib.request.Request(case.relay.api_url + path, body, headers, method=method)) as answer:
            return answer.read()

    (room,) = case.channels()
    key = json.loads(api("POST", "/v1/keys", b"{}"))
    bob = case.manager("bob", api_key=key["api_key"], contact="acme/contacts")
    bob.create(case.room)
    bob.send(case.room, "here")
    api("DELETE", f"/v1/keys/{key['id']}")
    for name, error in (
        ("receive", raised(bob.receive, case.room, 30)),
        ("receive_offer", raised(bob.receive_offer, 30)),
    ):
        case.check(f"a revoked key raises AuthError from {name}", isinstance(error, AuthError), repr(error))
    case.same("and shows in the connection's state", bob.connection_state().state, "refused")
    room.send(b"meanwhile")
    bob.close()
    case.same("with a valid key the agent reads on", case.unread(room), [b"meanwhile"])


def backlog(case: Case) -> None:
    (room,) = case.channels()
    for number in range(40):
        room.post(bytes([number]) * (1 << 20))
    room.flush()
    bob = case.bob()
    bob.send(case.room, "all is here")
    first = bob.receive(case.room)
    case.check("receive returns a long backlog in parts", 1 < len(first) <= 17, len(first))
    got = first + gather(lambda: bob.receive(case.room), 40 - len(first))
    case.same("in order", [ord(text[0]) for text in got], list(range(40)))


def passed_over(case: Case) -> None:
    from posthouse import Envelope, Protocol
    from posthouse.bridge import ProtocolBridge

    room, target = case.channels(case.room, case.room + "-to")
    bob = case.bob(room.name, target.name)
    ProtocolBridge(bob).bridge(room.name, target.name, Protocol.A2A, Protocol.SLIM)
    for number in range(5000):
        room.post(b"%d" % number)
    room.send(Envelope(Protocol.A2A, "text/plain", b"for the bridge").serialize())
    case.check("messages that nothing reads do not block a bridge", target.receive(SOON))
    case.check("dropping them is logged", case.log.has("dropped"))
    error = raised(bob.receive, case.room)
    case.same("and raised", getattr(error, "code", None), "messages_lost")
    rest = list(map(int, bob.receive(case.room)))
    is_counted = f" {5000 - len(rest)} unread" in str(error)
    case.check(
        "the newest stay, and the error counts the others",
        rest == list(range(5000))[-len(rest) :] and is_counted,
        error,
    )


BRIDGE = """
import os, random, time
from posthouse.bridge import ProtocolBridge
manager = SkytaleChannelManager(**SETTINGS)
manager.open(ROOM + "-to")
ProtocolBridge(manager).bridge(ROOM, ROOM + "-to", Protocol.A2A, Protocol.SLIM)
time.sleep(0.15 + random.random() / 10)
"""


def interrupted_bridges(case: Case) -> None:
    """A bridge's program ends five times in the middle of a backlog, behind a message that stays unread."""
    from posthouse import Envelope, Protocol
    from posthouse.bridge import ProtocolBridge

    room, target = case.channels(case.room, case.room + "-to")
    room.send(b"for the program")
    endings = {"close": ("manager.close()", 0), "exit": ("", 0), "kill -9": ("os.kill(os.getpid(), 9)", 5)}
    for name, (ending, repeats) in endings.items():
        sent = [b"%d" % number for number in range(1000)]
        for payload in sent:
            room.post(Envelope(Protocol.A2A, "text/plain", payload).serialize())
        room.flush()
        for _ in range(5):
            case.program(BRIDGE + ending)
        with case.manager("bob") as bob:
            ProtocolBridge(bob).bridge(room.name, target.name, Protocol.A2A, Protocol.SLIM)
            room.send(Envelope(Protocol.A2A, "text/plain", name.encode()).serialize())
            got = []
            while (message := target.receive(SOON)) and not message.endswith(name.encode()):
                got.append(Envelope.deserialize(message).payload)
        is_right = list(dict.fromkeys(got)) == sent and len(got) <= len(sent) + repeats
        case.check(f"a bridge loses nothing at {name}, and repeats at most {repeats}", is_right, len(got))
    case.same("the other protocol's message is still there", case.unread(room), [b"for the program"])


STORM = """
import signal, sys
class Interrupt(BaseException):
    pass
is_armed, thrown, caught, got = False, 0, 0, []
def interrupt(*_):
    global is_armed, thrown
    if is_armed:
        is_armed, thrown = False, thrown + 1
        raise Interrupt
def attempt(call, argument):
    global is_armed, caught
    try:
        is_armed = True
        result = call(argument)
        is_armed = False
        return result
    except Interrupt:
        caught += 1
signal.signal(signal.SIGALRM, interrupt)
with SkytaleClient(**SETTINGS) as client:
    channel = client.open(ROOM)
    signal.setitimer(signal.ITIMER_REAL, 0.001, 0.001)
    while got[-1:] != [4999]:
        if message := attempt(channel.receive, 1):
            got.append(int(message))
    for _ in range(5000):
        attempt(channel.post, b"x")
    signal.setitimer(signal.ITIMER_REAL, 0)
print(got == list(range(5000)), caught == thrown > 0)
"""


def signal_storm(case: Case) -> None:
    (room,) = case.channels()
    for number in range(5000):
        room.post(b"%d" % number)
    room.flush()
    done = case.program(STORM)
    case.check(
        "exceptions from a signal handler lose no message, and none is swallowed", done.stdout == "True True\n", done
    )
    case.same("and none comes again", case.unread(room), [])


def scale(case: Case) -> None:
    """Three times the goals that depend on the machine's load: `bench agent` has the figures of a quiet one."""
    words = [sys.executable, ROOT / "Tests/bench/agent_scale.py", os.environ["POSTHOUSED"]]
    for figure in json.loads(subprocess.check_output(words, timeout=240)):
        slack = 3 if figure["name"].endswith((", s", "core")) else 1
        case.check(figure["name"], figure["value"] <= slack * figure["goal"], figure)
        case.report.number(f"{figure['name']}: {figure['value']}")


if __name__ == "__main__":
    sys.exit(
        run_cases(
            "bounds in Python",
            use_package(__doc__),
            [retention, revoked_key, backlog, passed_over, interrupted_bridges, signal_storm, scale],
        )
    )
