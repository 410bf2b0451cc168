#!/usr/bin/env python3
"""Calls of the Python package `posthouse`: the signatures are those of skytale-sdk 0.3.0; Ctrl-C, time-outs and forks
end them; asyncio; skills, receipts, leaving and closing; the relay for tests."""

import asyncio
import concurrent.futures
import importlib
import inspect
import os
import pathlib
import signal
import subprocess
import sys
import textwrap
import threading
import time

from kit.node import ROOT, Report, arguments, poll

CHANNEL = "acme/team/room"

# Begins a call that waits, says so, and how long after a time it ended by Ctrl-C.
WAITER = """
import asyncio, signal, sys, time
import posthouse
from posthouse import SkytaleChannelManager, SkytaleClient, aio
# A shell's background job inherits an ignored SIGINT.
signal.signal(signal.SIGINT, signal.default_int_handler)
relay, api, key, folder, call = sys.argv[1:]
client = SkytaleClient(relay, folder, b"waiter", key, api)
channel = client.create_channel("acme/team/waiter")
absent = SkytaleClient(relay, folder + "-absent", b"absent", key, api)
channel.add_member(absent.generate_key_package())
sent = channel.send(b"x")
manager = lambda: SkytaleChannelManager(b"other", relay, folder + "-other", key, api)
async def receive():
    await aio.Channel(channel).receive()
calls = {
    "receive": lambda: channel.receive(None),
    "iterator": lambda: next(channel.messages()),
    "wait_for_readers": lambda: sent.wait_for_readers(),
    "join_with_token": lambda: client.join_with_token("acme/team/nobody", TOKEN),
    "asyncio": lambda: asyncio.run(receive()),
    "manager": lambda: (mine := manager(), mine.create("acme/team/m"), print("waiting", flush=True),
                        mine.receive("acme/team/m", 60)),
}
TOKEN = client.create_channel("acme/team/nobody2") and "skt"
if call == "join_with_token":
    other = SkytaleClient(relay, folder + "-owner", b"owner", key, api)
    TOKEN = other.create_channel("acme/team/nobody").invite()
    other.close()
if call != "manager":
    print("waiting", flush=True)
try:
    calls[call]()
except KeyboardInterrupt:
    print(time.monotonic(), flush=True)
"""

FORKER = """
import multiprocessing, os, sys, time
relay, api, key, folder = sys.argv[1:]
from posthouse import SkytaleChannelManager, SkytaleClient
context = multiprocessing.get_context("fork")

def first(queue):
    client = SkytaleClient(relay, folder + "-child", b"child", key, api)
    queue.put(len(client.create_channel("acme/team/child").members()))
    client.close()

def later(queue):
    for call in (lambda: channel.send(b"x"), lambda: channel.receive(5), lambda: manager.receive("acme/team/forked", 5),
                 lambda: SkytaleClient(relay, folder + "-new", b"new", key, api)):
        began = time.monotonic()
        try:
            call()
            queue.put((time.monotonic() - began, "nothing raised"))
        except RuntimeError as error:
            queue.put((time.monotonic() - began, str(error)))

def run(target, count):
    queue = context.Queue()
    child = context.Process(target=target, args=(queue,))
    child.start()
    answers = [queue.get(timeout=30) for _ in range(count)]
    child.join()
    return answers

print(run(first, 1), flush=True)
manager = SkytaleChannelManager(b"m", relay, folder + "-m", key, api)
manager.create("acme/team/forked")
client = SkytaleClient(relay, folder, b"parent", key, api)
channel = client.create_channel("acme/team/parent")
channel.receive(0.01)
print(run(later, 4), flush=True)
manager.close()
client.close()
"""


# --- signatures ----------------------------------------------------------------------------------


def parameters(call: object) -> list[tuple[str, object]]:
    """Names and defaults, without `self`."""
    found = inspect.signature(call).parameters.values()  # type: ignore[arg-type]
    return [(one.name, one.default) for one in found if one.name != "self"]


def takes(ours: object, theirs: object) -> bool:
    """Every call that suits their signature suits ours: the same parameters first, others with defaults behind them."""
    own, published = parameters(ours), parameters(theirs)
    first = own[: len(published)]
    same = [name for name, _ in first] == [name for name, _ in published]
    # A default that is an object of Rust reads as an ellipsis.
    alike = all(mine == other or other is ... for (_, mine), (_, other) in zip(first, published, strict=False))
    return same and alike and all(default is not inspect.Parameter.empty for _, default in own[len(published) :])


def signatures(report: Report) -> None:
    import posthouse
    import skytale_sdk
    from posthouse import bridge, integrations
    from skytale_sdk import bridge as published_bridge
    from skytale_sdk.integrations import _a2a, _mcp_transport, _slim

    pairs = [(getattr(posthouse, name, None), getattr(skytale_sdk, name)) for name in skytale_sdk.__all__]
    pairs.append((bridge.ProtocolBridge, published_bridge.ProtocolBridge))
    pairs.append((integrations._a2a.SkytaleA2AAdapter, _a2a.SkytaleA2AAdapter))
    pairs.append((integrations._mcp_transport.SkytaleTransport, _mcp_transport.SkytaleTransport))
    pairs.append((integrations._slim.SLIMAdapter, _slim.SLIMAdapter))
    names = [f"posthouse.integrations.{line}{name}" for name in ("a2a", "mcp_transport", "slim") for line in ("", "_")]
    report.check("modules have both of their names", all(map(importlib.import_module, names)))
    wrong, seen = [], 0
    for ours, theirs in pairs:
        if ours is None:
            wrong.append(f"{theirs.__name__} is missing")
            continue
        if issubclass(theirs, Exception) or not parameters(theirs) and theirs.__module__ == "builtins":
            calls = []
        else:
            calls = [] if issubclass(theirs, str) else [("", ours, theirs)]
        for name, theirs_too in inspect.getmembers(theirs):
            if name.startswith("_") or not callable(theirs_too) or issubclass(theirs, str | Exception):
                continue
            calls.append((name, getattr(ours, name, None), theirs_too))
        for name, mine, other in calls:
            seen += 1
            if mine is None or not takes(mine, other):
                wrong.append(f"{theirs.__name__}.{name}{inspect.signature(other)}")
    report.check(f"{seen} calls of skytale-sdk 0.3.0 suit this package", not wrong and seen > 30, "; ".join(wrong))


# --- ends of calls -------------------------------------------------------------------------------


def interrupts(report: Report, words: list[str], folder: str) -> None:
    for call in ("receive", "iterator", "wait_for_readers", "join_with_token", "asyncio", "manager"):
        times = []
        for turn in range(3):
            child = subprocess.Popen(
                [sys.executable, "-c", WAITER, *words, f"{folder}/{call}{turn}", call],
                stdout=subprocess.PIPE,
                text=True,
            )
            assert child.stdout
            line = child.stdout.readline()
            time.sleep(0.3)
            sent = time.monotonic()
            child.send_signal(signal.SIGINT)
            ended = child.stdout.readline().strip()
            times.append(float(ended) - sent if line.strip() == "waiting" and ended else 99.0)
            child.kill()
            child.wait()
            if times[-1] <= 0.1:
                break
        report.check(f"Ctrl-C ends {call} within 100 ms", min(times) <= 0.1, f"{min(times) * 1000:.0f} ms")


def forks(report: Report, words: list[str], folder: str) -> None:
    done = subprocess.run(
        [sys.executable, "-c", FORKER, *words, f"{folder}/forker"], capture_output=True, text=True, timeout=90
    )
    lines = done.stdout.splitlines()
    report.check("a child that was forked before the first agent has agents", lines[:1] == ["[1]"], done.stderr[-500:])
    later = eval(lines[1], {"__builtins__": {}}) if len(lines) > 1 else []
    good = [seconds < 1 and "spawn" in text for seconds, text in later]
    report.check("each call of a child with its parent's agents names 'spawn' within 1 s", good == [True] * 4, later)


def timeouts(report: Report, client: object, channel: object, sleeping: int) -> None:
    """With the relay's process stopped, each call ends when its time is over."""
    from posthouse import SkytaleError

    # A call that times out may still take effect.
    left = client.create_channel("acme/team/left")
    os.kill(sleeping, signal.SIGSTOP)
    # One thread after the other stops: until then the relay may still answer.
    poll(5, lambda: all(" T " in stat.read_text() for stat in pathlib.Path(f"/proc/{sleeping}/task").glob("*/stat")))
    try:
        calls = {
            "send": lambda: channel.send(b"late", timeout=0.5),
            "rotate_keys": lambda: channel.rotate_keys(timeout=0.5),
            "invite": lambda: channel.invite(timeout=0.5),
            "create_channel": lambda: client.create_channel("acme/team/late", timeout=0.5),
            "join_with_token": lambda: client.join_with_token("acme/team/later", "t", timeout=0.5),
            "discover": lambda: client.discover("sum", timeout=0.5),
            "leave": lambda: left.leave(timeout=0.5),
        }
        for name, call in calls.items():
            began = time.monotonic()
            try:
                call()
                code = "none"
            except SkytaleError as error:
                code = error.code
            took = time.monotonic() - began
            report.check(f"{name} ends in time", "timeout" in code and 0.4 < took < 1, f"{code}, {took:.2f} s")
    finally:
        os.kill(sleeping, signal.SIGCONT)


# --- what agents do ------------------------------------------------------------------------------


async def talk(report: Report, relay: object) -> None:
    from posthouse import Skill, SkytaleClient, TransportError, aio

    async with (
        aio.Client(SkytaleClient(**relay.agent("ada"))) as ada,
        aio.Client(SkytaleClient(**relay.agent("bea"))) as bea,
    ):
        mine = await ada.create_channel(CHANNEL)
        theirs = await bea.join_with_token(CHANNEL, await mine.invite())
        waiting = [asyncio.ensure_future(theirs.receive()) for _ in range(40)]
        await asyncio.sleep(0.1)
        places = [await mine.send(f"{number}".encode()) for number in range(40)]
        got = [bytes(message or b"").decode() for message in await asyncio.gather(*waiting)]
        report.check("asyncio: 40 tasks that wait get a message each", got == [str(n) for n in range(40)], got)
        task = asyncio.ensure_future(theirs.receive())
        await asyncio.sleep(0.05)
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        await mine.send(b"after")
        message = await theirs.receive(10)
        report.check("asyncio: a cancelled task takes no message along", message == b"after", message)
        readers = await mine.wait_for_readers(places[-1], timeout=20)
        report.check("asyncio: a sender learns of readers", (readers.read, readers.others) == (1, 1), readers)
        try:
            await mine.wait_for_readers(await mine.send(b"unread"), timeout=0.2)
            code = ""
        except TransportError as error:
            code = error.code
        report.check("asyncio: a time-out ends a call", code == "timeout", code)
        await ada.register([Skill("sum", "adds", {"digits": "9"}), "echo"], "an adder")
        found = await bea.discover("sum", {"digits": "9"})
        names = [(one.name, one.peer_id, [skill.id for skill in one.skills]) for one in found]
        report.check("asyncio: an agent is found by its skill", names == [("ada", ada.peer_id, ["sum", "echo"])], names)
        await asked(report, ada, relay)
        await theirs.leave()
        for _ in range(200):
            members = await mine.members()
            if members == ["ada"]:
                break
            await asyncio.sleep(0.05)
        report.check("asyncio: who leaves is taken out", members == ["ada"], members)


async def asked(report: Report, ada: object, relay: object) -> None:
    """An agent with a contact is found by its skill and asked into a channel."""
    from posthouse import SkytaleClient, aio

    async with aio.Client(SkytaleClient(**relay.agent("cleo"), contact="acme/contacts")) as cleo:
        await cleo.register(["cook"])
        mine = await ada.create_channel("acme/team/kitchen")
        call = asyncio.ensure_future(mine.invite_agent((await ada.discover("cook"))[0]))
        offer = await cleo.receive_offer(20)
        theirs = await cleo.accept(offer)
        await call
        await theirs.send(b"here")
        said = await mine.receive(10)
        report.check("asyncio: an agent accepts a request", (offer.sender, said) == ("ada", b"here"), said)


def managers(report: Report, relay: object) -> None:
    from posthouse import ChannelError, SkytaleChannelManager

    one, other = (SkytaleChannelManager(**relay.manager(name)) for name in ("one", "other"))
    one.create(CHANNEL + "s")
    other.join_with_token(CHANNEL + "s", one.invite(CHANNEL + "s"))
    one.send(CHANNEL + "s", "hello")
    one.close_for_all(CHANNEL + "s")
    report.check("messages before the end of a channel arrive", other.receive(CHANNEL + "s", 10) == ["hello"])
    codes = []
    for call in (other.receive, other.receive_latest, other.receive_envelopes):
        try:
            call(CHANNEL + "s", 10)
            codes.append("")
        except ChannelError as error:
            codes.append(error.code)
    report.check("each later call says that the channel was closed", codes == ["channel_closed"] * 3, codes)
    one.close()
    other.close()


def terminals(report: Report, words: list[str], folder: str) -> None:
    """Two terminals of one user chat by the command that the first one prints."""
    names = ("SKYTALE_RELAY", "SKYTALE_API_URL", "SKYTALE_API_KEY")
    environment = {**os.environ, **dict(zip(names, words, strict=True)), "XDG_STATE_HOME": f"{folder}/terminals"}

    def terminal(*options: str) -> subprocess.Popen[str]:
        return subprocess.Popen(
            [sys.executable, "-m", "posthouse.chat", *options],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            env=environment,
        )

    first = terminal("acme/team/chat")
    assert first.stdin and first.stdout
    printed = first.stdout.readline().split()
    second = terminal(*printed[1:])
    assert second.stdin and second.stdout
    try:
        greeting = second.stdout.readline()
        for one, other, text in ((first, second, "hello"), (second, first, "and back")):
            assert one.stdin and other.stdout
            one.stdin.write(text + "\n")
            one.stdin.flush()
            heard = other.stdout.readline().strip()
            report.check(f"posthouse-chat: '{text}' arrives", heard.endswith(f": {text}"), (printed, greeting, heard))
    finally:
        for one in (first, second):
            one.communicate()


def posts(report: Report, relay: object) -> None:
    """Messages whose sender does not wait, and an agent that is added while it is away."""
    from posthouse import SkytaleClient, SkytaleError

    with SkytaleClient(**relay.agent("poster")) as poster, SkytaleClient(**relay.agent("hearer")) as hearer:
        channel = poster.create_channel("acme/team/posts")
        hearer.offer_key_packages()
        channel.add_agent("hearer")
        heard = hearer.join_added("acme/team/posts")
        posted = [channel.post(b"%d" % number) for number in range(600)]
        last = channel.send(b"600")
        channel.flush(30)
        messages = heard.messages()
        read = [next(messages) for _ in range(601)]
        in_order = [int(one) for one in read] == list(range(601))
        report.check("posted messages arrive in order, before a later send", in_order)
        places = [one.sent() for one in posted] + [last]
        report.check("each has its place", places == [one.sequence for one in read], f"{places[:3]}")
        failing = channel.post(b"x" * (5 << 20))
        codes = []
        for call in (failing.sent, channel.flush):
            try:
                call()
                codes.append("")
            except SkytaleError as error:
                codes.append(error.code)
        report.check("one that fails says so when it is asked, then no more", codes == ["too_large", ""], f"{codes}")
        channel.post(b"x" * (5 << 20))
        try:
            channel.flush()
            report.check("or when all are waited for", False)
        except SkytaleError as error:
            report.check("or when all are waited for", error.code == "too_large", str(error))


def tasks(report: Report, relay: object) -> None:
    """Tasks go to an agent with the skill; each answer comes to the one who asked, and no context is left."""
    from posthouse import SkytaleChannelManager, SkytaleError
    from posthouse.integrations.a2a import SkytaleA2AAdapter

    cook = SkytaleChannelManager(**relay.manager("chef"), contact="acme/contacts")
    guest = SkytaleChannelManager(**relay.manager("guest"))
    asker = SkytaleA2AAdapter(guest, "guest", "acme")

    def work(parts: list[dict[str, str]]) -> list[dict[str, str]]:
        if parts[0]["text"] == "omelette":
            raise ValueError("no eggs")
        return [{"type": "text", "text": f"one {parts[0]['text']}"}]

    def ask(dish: str, skill: str = "bake") -> str:
        try:
            return str(asker.send_task(skill, [{"type": "text", "text": dish}], 30)[0]["text"])
        except SkytaleError as error:
            return f"{error.code}: {error}"

    server = threading.Thread(target=SkytaleA2AAdapter(cook, "chef", "acme").serve_tasks, args=(["bake"], work))
    server.start()
    poll(10, lambda: guest.discover("bake"))
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        said = list(pool.map(ask, ["bread", "cake", "pie", "omelette"]))
    good = (
        said[:3] == ["one bread", "one cake", "one pie"] and said[3].startswith("task_failed") and "no eggs" in said[3]
    )
    report.check("tasks by skill: each answer, and a failure with its reason", good, said)
    report.check("a skill that nobody has", ask("fish", "grill").startswith("not_found"))
    left = poll(10, lambda: not cook.list_channels() and not guest.list_channels())
    report.check("no context is left", left, (cook.list_channels(), guest.list_channels()))
    guest.close()
    cook.close()
    server.join(5)
    report.check("serve_tasks ends with its agent", not server.is_alive())


def main() -> int:
    a = arguments(__doc__ or "")
    programs = pathlib.Path(a.bin).resolve()
    os.environ.setdefault("POSTHOUSE_AGENT_LIBRARY", str(programs / "libposthouse_agent.so"))
    os.environ["POSTHOUSED"] = str(programs / "posthoused")
    os.environ["PYTHONPATH"] = str(ROOT / "python")
    sys.path.insert(0, str(ROOT / "python"))
    from posthouse import SkytaleClient
    from posthouse.testing import Relay

    report = Report("calls of posthouse for Python")
    signatures(report)
    with Relay() as relay:
        words = [relay.endpoint, relay.api_url, relay.api_key]
        interrupts(report, words, relay.directory)
        forks(report, words, relay.directory)
        asyncio.run(talk(report, relay))
        managers(report, relay)
        posts(report, relay)
        tasks(report, relay)
        terminals(report, words, relay.directory)
        with SkytaleClient(**relay.agent("late")) as client:
            channel = client.create_channel("acme/team/times")
            channel.send(b"first")
            timeouts(report, client, channel, relay.pid)
            report.check("the relay goes on, and so does the agent", channel.send(b"on", timeout=30) > 1)
        home, pid = relay.directory, relay.pid
    report.check("the relay for tests leaves nothing behind", not os.path.exists(home) and not running(pid))
    killed = subprocess.Popen(
        [sys.executable, "-c", textwrap.dedent(ORPHAN)], stdout=subprocess.PIPE, text=True, env=os.environ.copy()
    )
    assert killed.stdout
    pid = int(killed.stdout.readline())
    killed.kill()
    killed.wait()
    report.check("nor does it outlive a test that was killed", poll(10, lambda: not running(pid)))
    return report.finish()


ORPHAN = """
import time
from posthouse.testing import Relay
with Relay() as relay:
    print(relay.pid, flush=True)
    time.sleep(60)
"""


def running(pid: int) -> bool:
    try:
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] not in "ZX"
    except OSError:
        return False


if __name__ == "__main__":
    sys.exit(main())
