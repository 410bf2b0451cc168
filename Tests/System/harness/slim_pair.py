#!/usr/bin/env python3
"""Applications of published slim-bindings, each in a process of its own, talk through a node.

  slim_pair.py http://127.0.0.1:PORT [--versions 1.4.1,3.3.8] [--only p2p,p2p-mls,grp,grp-mls] [--n 5] \
      [--members 2] [--idle S] [--gap S] [--bearer JWT] [--authority CA.pem]

p2p: a session, n messages, each echoed. grp: a moderator invites members, n broadcasts, one member answers to
all and the others to the moderator, a member is removed, another broadcast, the session is closed."""

import argparse
import dataclasses
import json
import os
import pathlib
import queue
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import uuid

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[2]
SCENARIOS = ["p2p", "p2p-mls", "grp", "grp-mls"]

# The apps' own flake, with their own nodes too: right after a remove the last broadcast is sometimes not
# answered. When a member hears of the remove before the acknowledgement of the one removed, it waits for that for good.
# Only this one text is worth a second try.
FLAKE = "no 'after' within 30 s"


class NotInstalled(Exception):
    """slim-bindings cannot be had here."""


def slim_python(version: str) -> str:
    """The Python of `version`'s virtual environment, made when it is not there."""
    ready = ROOT / ".venv-slim" / version
    if (ready / "posthouse-installed").exists():
        return str(ready / "bin/python")
    done = subprocess.run([str(ROOT / "ops/dev/slim_venv"), version], capture_output=True, text=True)
    if done.returncode != 0:
        raise NotInstalled((done.stderr.strip().splitlines() or ["slim_venv failed"])[-1])
    return done.stdout.split()[-1]


# --- processes -----------------------------------------------------------------------------------


class App:
    """The test's handle on one application."""

    def __init__(self, python: str, url: str, role: str, own_name: str, options: dict):
        self.role, self.own_name = role, own_name
        self.events: list[dict] = []
        self.waiting: queue.Queue = queue.Queue()
        self.home = tempfile.mkdtemp(prefix="posthouse-slim-")
        if options.get("bearer"):
            options["token_file"] = os.path.join(self.home, "token.jwt")
            pathlib.Path(options["token_file"]).write_text(options.pop("bearer"))
        self.process = subprocess.Popen(
            [python, str(HERE / "slim_app.py"), url, role, own_name, json.dumps(options)],
            stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        self.reader = threading.Thread(target=self._read, daemon=True)
        self.reader.start()

    def _read(self) -> None:
        for line in self.process.stdout:
            if line.startswith("{"):
                event = json.loads(line)
                self.events.append(event)
                self.waiting.put(event)
        self.waiting.put({"event": "eof"})

    def wait(self, event: str, seconds: float) -> dict:
        deadline = time.monotonic() + seconds
        while True:
            try:
                got = self.waiting.get(timeout=max(0.01, deadline - time.monotonic()))
            except queue.Empty:
                raise TimeoutError(f"{self.own_name}: no '{event}' within {seconds:.0f} s") from None
            if got["event"] == event:
                return got
            if got["event"] in ("eof", "error"):
                raise RuntimeError(f"{self.own_name}: {got.get('error', 'the process ended')} "
                                   f"while waiting for '{event}'")

    def texts(self) -> list[str]:
        return [event["text"] for event in self.events if event["event"] == "message"]

    def end(self) -> None:
        if self.process.poll() is None:
            self.process.kill()
        self.process.wait()
        self.reader.join(5)
        self.process.stdout.close()
        shutil.rmtree(self.home, ignore_errors=True)


class RealNode:
    """The SLIM node of a published package, for comparison."""

    def __init__(self, version: str, port: int = 0, options: tuple[str, ...] = ()):
        self.process = subprocess.Popen(
            [slim_python(version), str(HERE / "slim_node.py"), str(port), *options],
            stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        line = self.process.stdout.readline()
        if not line.startswith("READY grpc="):
            self.process.kill()
            raise RuntimeError(f"the node of slim-bindings {version} did not start: {line!r}")
        self.grpc = line.split()[1].removeprefix("grpc=")

    def __enter__(self) -> "RealNode":
        return self

    def __exit__(self, *_) -> None:
        self.process.send_signal(signal.SIGTERM)
        try:
            self.process.wait(5)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
        self.process.stdout.close()


# --- conversations -------------------------------------------------------------------------------


@dataclasses.dataclass
class Setup:
    """Where and how the applications talk."""

    url: str
    versions: tuple[str, str]   # of the sender or moderator, and of the others
    count: int = 5
    members: int = 2
    idle: float = 0             # seconds between the last invitation and the first message
    gap: float = 0              # seconds between messages
    beat: bool = False          # all apps that have it speak at the same moments, the multiples of `gap`
    settle: float = 0           # seconds between the last answer and the remove: see FLAKE
    bearer: str = ""
    authority: str = ""         # PEM file of who signed the node's certificate: TLS
    org: str = "acme"
    second_bearer: str = ""     # of the receiver or members, when they are another tenant's
    second_url: str = ""        # theirs, when they connect to another node
    place: str = ""             # org and namespace of the names; drawn when empty
    started: list = dataclasses.field(default_factory=list)    # every App, for a test that watches them

    def app(self, first: bool, role: str, own_name: str, **options) -> App:
        options |= {"count": self.count, "gap": self.gap, "idle": self.idle, "settle": self.settle,
                    "beat": self.beat,
                    "bearer": self.bearer if first else self.second_bearer or self.bearer,
                    "authority": self.authority}
        url = self.url if first else self.second_url or self.url
        self.started.append(
            App(slim_python(self.versions[0 if first else 1]), url, role, own_name, options))
        return self.started[-1]

    def has_met(self) -> bool:
        """Whoever is to hear something has heard something."""
        hearing = [app for app in self.started if app.role in ("receiver", "member")]
        return bool(hearing) and all(app.texts() for app in hearing)


@dataclasses.dataclass
class Outcome:
    passed: bool
    detail: str
    round_trips_ms: list[float] = dataclasses.field(default_factory=list)
    seconds: float = 0
    repeated: bool = False      # the apps' own flake was met once

    def percentile(self, percent: float) -> float:
        ordered = sorted(self.round_trips_ms)
        return ordered[min(len(ordered) - 1, int(len(ordered) * percent / 100))] if ordered else -1


def one_to_one(setup: Setup, mls: bool, apps: list[App]) -> Outcome:
    place = setup.place or f"{setup.org}/p{uuid.uuid4().hex[:8]}"
    receiver = setup.app(False, "receiver", f"{place}/bob", mls=mls)
    apps.append(receiver)
    receiver.wait("ready", 30)
    sender = setup.app(True, "sender", f"{place}/alice", to=f"{place}/bob", mls=mls)
    apps.append(sender)
    sender.wait("ready", 30)
    sender.wait("session", 40)
    limit = 60 + setup.idle + setup.count * (setup.gap + 0.2)
    echoed = sender.wait("echoed", limit)
    sender.wait("done", 30)
    # The echoes may be here before the receiver's own lines are read.
    receiver.wait("done", 30)
    got = receiver.texts()
    outcome = Outcome(
        echoed["count"] == setup.count and got == [f"m{i}" for i in range(setup.count)],
        f"{len(got)}/{setup.count} delivered, {echoed['count']}/{setup.count} echoed",
        echoed["round_trips_ms"])
    outcome.detail += f", RTT p50 {outcome.percentile(50):.2f} ms p99 {outcome.percentile(99):.2f} ms"
    return outcome


def group(setup: Setup, mls: bool, apps: list[App]) -> Outcome:
    place = setup.place or f"{setup.org}/g{uuid.uuid4().hex[:8]}"
    names = [f"{place}/m{number}" for number in range(setup.members)]
    members = []
    for number, own_name in enumerate(names):
        members.append(setup.app(False, "member", own_name, mls=mls, direct=number == 1))
        apps.append(members[-1])
    for member in members:
        member.wait("ready", 30)
    moderator = setup.app(True, "moderator", f"{place}/mod", channel=f"{place}/chan", members=names,
                          mls=mls)
    apps.append(moderator)
    moderator.wait("ready", 30)
    moderator.wait("session", 30)
    for _ in members:
        moderator.wait("invited", 40)
    wanted = setup.count * setup.members
    replies = moderator.wait("replies", 60 + setup.idle + setup.count * (setup.gap + 0.5))
    moderator.wait("removed", 40)
    after = moderator.wait("after", 30)
    moderator.wait("done", 30)
    # Whoever was removed must not get what was sent after: one second is given to prove it wrong.
    time.sleep(1)
    broadcasts = [f"mod:{number}" for number in range(setup.count)]
    got = [[text for text in member.texts() if text in broadcasts] for member in members]
    leaked = "mod:after-remove" in members[-1].texts()
    followed = after["count"] - replies["count"]
    return Outcome(
        replies["count"] == replies["different"] == wanted and all(g == broadcasts for g in got)
        and followed == setup.members - 1 and not leaked,
        f"{replies['different']}/{wanted} replies, members got {[len(g) for g in got]} of {setup.count}, "
        f"{followed} replies after the remove, removed member {'READ ON' if leaked else 'is out'}")


def converse(setup: Setup, scenario: str) -> Outcome:
    """One scenario; the apps' own flake is repeated once, nothing else is."""
    for repeated in (False, True):
        apps: list[App] = []
        began = time.monotonic()
        try:
            talk = one_to_one if scenario.startswith("p2p") else group
            outcome = talk(setup, scenario.endswith("mls"), apps)
        except NotInstalled:
            raise
        except Exception as error:
            others = [f"{app.own_name}: {event['error']}" for app in apps for event in app.events
                      if event["event"] in ("error", "end")]
            outcome = Outcome(False, "; ".join([f"{type(error).__name__}: {error}", *others]))
        finally:
            for app in apps:
                app.end()
        outcome.seconds = time.monotonic() - began
        outcome.repeated = repeated
        if FLAKE not in outcome.detail:
            break
    return outcome


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("url")
    parser.add_argument("--versions", default="1.4.1,3.3.8",
                        help="each talks to itself; FIRST+SECOND mixes two of one family")
    parser.add_argument("--only", default=",".join(SCENARIOS))
    parser.add_argument("--n", type=int, default=5)
    parser.add_argument("--members", type=int, default=2)
    parser.add_argument("--idle", type=float, default=0)
    parser.add_argument("--gap", type=float, default=0)
    parser.add_argument("--bearer", default=os.environ.get("SLIM_BEARER", ""))
    parser.add_argument("--authority", default="")
    a = parser.parse_args()
    failed = 0
    for version in a.versions.split(","):
        first, _, second = version.partition("+")
        setup = Setup(a.url, (first, second or first), a.n, a.members, a.idle, a.gap, a.bearer,
                      a.authority)
        for scenario in a.only.split(","):
            outcome = converse(setup, scenario)
            failed += not outcome.passed
            print(f"{'PASS' if outcome.passed else 'FAIL'} {version:8} {scenario:8} "
                  f"{outcome.seconds:5.1f} s  {outcome.detail}"
                  + ("  (repeated once)" if outcome.repeated else ""), flush=True)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
