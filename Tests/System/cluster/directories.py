#!/usr/bin/env python3
"""A node of a cluster starts on the wrong data directory: an empty one, an old copy, a copy beside the original,
another node's. For the founder and for a node that joined: no message gets a sequence that was given out before, a good
key is never unknown, `posthouse check` names the cause on every node, and the manual's cure helps."""

# /// rows
# [directories]
# shows = "nodes on empty, old, copied and other nodes' directories"
# seconds = 180
# http3 = true
# ///

import argparse
import contextlib
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Callable

from harness.node import Report, Stubs, _die_with_parent, arguments, dial, poll
from harness.ports import free_port

# What `check` says of each.
CAUSES = {
    "empty": "new, empty data directory",
    "older": "old copy",
    "copied": "identity",
    "other": "another node's data directory",
}


class Member:
    """A node of a case's cluster; its ports stay, as its unit does."""

    def __init__(self, programs: str, home: str, name: str, seeds: list["Member"]) -> None:
        self.programs, self.home, self.name = programs, home, name
        self.folder = pathlib.Path(home, name)
        self.folder.mkdir()
        self.seeds = [f"127.0.0.1:{one.cluster}" for one in seeds]
        self.grpc, self.http, self.cluster = free_port(), free_port(), free_port()
        self.weight = 100
        self.more: list[str] = []
        self.process: subprocess.Popen[str] | None = None

    @property
    def data(self) -> pathlib.Path:
        return self.folder / "data"

    def start(self) -> bool:
        """True when the node is up; False when it ended."""
        line = [f"{self.programs}/posthoused", "--data", str(self.data), "--auth", "open", "--registry", "off"]
        line += ["--grpc", f"127.0.0.1:{self.grpc}", "--http", f"127.0.0.1:{self.http}"]
        line += ["--set", "cluster.metadata=embedded"]
        line += ["--cluster", f"127.0.0.1:{self.cluster}", "--cert-dir", f"{self.home}/certs-{self.name[:2]}"]
        line += ["--set", "cluster.profile=local", "--set", "disk.min_free=64MiB", "--set", "loops=1"]
        line += ["--set", "cluster.failover_after=0s"]
        line += ["--seeds", ",".join(self.seeds)] if self.seeds else []
        line += ["--weight", str(self.weight), *self.more]
        out = self.folder / "out"
        with open(out, "w") as ready, open(self.folder / "log", "a") as log:
            self.process = subprocess.Popen(
                line, stdout=ready, stderr=log, text=True, preexec_fn=_die_with_parent, cwd=self.home
            )
        process = self.process
        poll(30, lambda: "READY" in out.read_text() or process.poll() is not None)
        return process.poll() is None

    def stop(self, how: int = signal.SIGTERM) -> None:
        if self.process and self.process.poll() is None:
            self.process.send_signal(how)
            self.process.wait(30)

    def posthouse(self, *words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [f"{self.programs}/posthouse", *words, "--data", str(self.data), "--timeout", "5s"],
            capture_output=True,
            text=True,
            timeout=60,
        )

    def found(self) -> list[str]:
        """What `check` finds bad."""
        done = self.posthouse("check", "-o", "json")
        with contextlib.suppress(ValueError):
            return [f"{one['check']}: {one['found']}" for one in json.loads(done.stdout) if one["result"] == "bad"]
        return [done.stderr or "no answer"]

    def token(self, key: str) -> int:
        """The status of a call with an API key; 0: nobody listens."""
        request = urllib.request.Request(f"http://127.0.0.1:{self.http}/v1/tokens", data=b"{}")
        request.add_header("Authorization", "Bearer " + key)
        request.add_header("Content-Type", "application/json")
        try:
            with urllib.request.urlopen(request, timeout=15) as answer:
                return answer.status
        except urllib.error.HTTPError as error:
            return error.code
        except OSError:
            return 0

    def publish(self, channel: str, seconds: float = 12) -> int | str:
        """The sequence of one more message, or why it has none."""
        import grpc

        messages, services = Stubs.channel()
        with dial(f"127.0.0.1:{self.grpc}") as line:
            try:
                request = messages.PublishRequest(channel=channel, payload=b"x")
                calls = services.ChannelServiceStub(line).Publish(iter([request]), timeout=seconds)
                return next(iter(answer.sequence or answer.refusal.code for answer in calls), "nothing")
            except grpc.RpcError as error:
                return f"{error.code().name} {error.details()}"


class Case:
    """One row of the matrix: `first` founded the cluster, `second` joined; one of them is the `victim`."""

    def __init__(self, programs: str, report: Report, kind: str, victim: str) -> None:
        self.programs, self.report, self.kind = programs, report, kind
        self.title = f"{kind} directory, {'founder' if victim == 'n1' else 'other node'}"
        self.home = tempfile.mkdtemp(prefix="ph-directories-")
        for name in ("n1", "n2"):
            self.tool("tls", "issue", "--dir", "ca", "--node", name, "--out", f"certs-{name}")
        self.first = Member(programs, self.home, "n1", [])
        self.second = Member(programs, self.home, "n2", [self.first])
        self.nodes = [self.first, self.second]
        self.victim = self.first if victim == "n1" else self.second
        self.well = self.second if victim == "n1" else self.first
        self.last = 0

    def tool(self, *words: str) -> None:
        if words[0] == "tls" and not pathlib.Path(self.home, "ca").exists():
            subprocess.run(
                [f"{self.programs}/posthouse", "tls", "init", "--dir", "ca", "--name", "prod"],
                cwd=self.home,
                check=True,
                capture_output=True,
            )
        subprocess.run([f"{self.programs}/posthouse", *words], cwd=self.home, check=True, capture_output=True)

    def check(self, what: str, condition: object, detail: object = "") -> bool:
        return self.report.check(f"{self.title}: {what}", condition, "" if condition else detail)

    def run(self) -> None:
        try:
            self.begin()
            self.spoil()
            self.look()
            self.mend()
        except Exception as error:
            self.check("runs to its end", False, repr(error))
        finally:
            self.end()

    def end(self) -> None:
        for node in self.nodes:
            node.stop(signal.SIGKILL)
        if os.environ.get("KEEP"):
            print(f"     kept: {self.home}", flush=True)
        else:
            shutil.rmtree(self.home, ignore_errors=True)

    def publish(self, node: Member, count: int) -> None:
        for _ in range(count):
            sequence = node.publish(self.channel)
            assert isinstance(sequence, int), sequence
            self.last = max(self.last, sequence)

    def owner(self, name: str) -> str:
        return json.loads(self.well.posthouse("ring", "owner", name, "-o", "json").stdout)["owner"]

    def is_settled(self) -> bool:
        """Both nodes go by a map that has them both, and in which no slot moves."""
        answers = [node.posthouse("ring", "show", "--here", "-o", "json") for node in self.nodes]
        rings = [json.loads(answer.stdout) for answer in answers if answer.returncode == 0]
        return len(rings) == 2 and all(len(ring["nodes"]) == 2 and ring["moving"] == 0 for ring in rings)

    def begin(self) -> None:
        """Two nodes; the victim has a tenant and a channel."""
        assert self.first.start() and self.second.start()
        assert poll(90, self.is_settled, 0.3), "the second node does not get its slots"
        poll(10, lambda: not self.first.found() and not self.second.found(), 0.2)
        org = next(f"org{i}" for i in range(100) if self.owner(f"org{i}") == self.victim.name)
        self.channel = next(f"x/y/c{i}" for i in range(100) if self.owner(f"x/y/c{i}") == self.victim.name)
        self.key = json.loads(self.well.posthouse("tenant", "create", org, "-o", "json").stdout)["api_key"]
        self.publish(self.well, 3)
        assert self.well.token(self.key) == 200
        if self.kind == "other":
            # A third node that was there once; it has no slots.
            self.tool("tls", "issue", "--dir", "ca", "--node", "n3", "--out", "certs-n3")
            self.third = Member(self.programs, self.home, "n3", [self.first])
            self.third.weight = 0
            assert self.third.start()
            self.third.stop()

    def spoil(self) -> None:
        data, aside = self.victim.data, self.victim.folder / "aside"
        if self.kind == "older":
            self.victim.stop()
            shutil.copytree(data, aside, ignore=shutil.ignore_patterns("*.sock"))
            assert self.victim.start()
            poll(10, lambda: self.well.token(self.key) == 200)
            self.publish(self.well, 3)
        self.victim.stop()
        if self.kind == "copied":
            copy = Member(self.programs, self.home, self.victim.name + "-copy", [])
            shutil.copytree(data, copy.data, ignore=shutil.ignore_patterns("*.sock"))
            assert self.victim.start()
            self.nodes.append(copy)
            copy.start()
            return
        data.rename(self.victim.folder / "lost")
        if self.kind == "older":
            aside.rename(data)
        if self.kind == "other":
            shutil.copytree(self.third.data, data, ignore=shutil.ignore_patterns("*.sock"))
        # On a busy machine the other node may call only after an empty founder has founded a cluster of its own.
        self.victim.more = ["--set", "cluster.found_after=20s"]
        self.victim.start()

    def look(self) -> None:
        """For a while: no key is unknown, no sequence comes twice, and every node says why."""
        cause = CAUSES[self.kind]
        up = [node for node in self.nodes if node.process and node.process.poll() is None]
        named = poll(15, lambda: all(any(cause in one for one in node.found()) for node in up), 0.2)
        self.check("check names the cause on every node", named, {node.name: node.found() for node in up})
        statuses = {node.token(self.key) for _ in range(3) for node in up}
        wanted = {200, 503} if self.kind == "copied" else {503}
        self.check("no good key is unknown", statuses and statuses <= wanted, statuses)
        for node in up:
            answer = node.publish(self.channel, 3)
            is_right = not isinstance(answer, int) or (self.kind == "copied" and answer > self.last)
            self.last = max(self.last, answer) if isinstance(answer, int) else self.last
            self.check(f"{node.name} gives no sequence out twice", is_right, f"{answer} after {self.last}")

    def mend(self) -> None:
        """What `check` says is to be done."""
        if self.kind == "copied":
            self.nodes.pop().stop()
        elif self.kind == "other":
            self.victim.stop()
            shutil.rmtree(self.victim.data)
            (self.victim.folder / "lost").rename(self.victim.data)
            self.victim.start()
        else:
            done = self.well.posthouse("node", "replace", self.victim.name, "--allow-loss", "--yes")
            self.check("posthouse node replace", done.returncode == 0, done.stdout + done.stderr)

        both = (self.well, self.victim)
        is_well = poll(20, lambda: not any(node.found() for node in both), 0.2)
        self.check("that mends it", is_well, [node.found() for node in both])
        poll(10, lambda: isinstance(self.well.publish(self.channel), int))
        last = self.well.publish(self.channel)
        self.check("the channel goes on behind all that was", isinstance(last, int) and last > self.last, last)
        if self.kind in ("copied", "other"):
            self.check("the key is good", poll(10, lambda: self.well.token(self.key) == 200))


def seeds_later(programs: str, report: Report) -> None:
    """A node that founded a cluster alone, and has a tenant, gets the seeds of another cluster."""
    case = Case(programs, report, "other", "n2")
    case.title = "seeds of another cluster"
    case.second.seeds = []
    try:
        assert case.first.start() and case.second.start()
        key = json.loads(case.second.posthouse("tenant", "create", "lone", "-o", "json").stdout)["api_key"]
        case.second.stop()
        case.second.seeds = [f"127.0.0.1:{case.first.cluster}"]
        case.second.start()
        cause = "bootstrapped a cluster of its own"
        named = poll(15, lambda: any(cause in one for one in case.second.found()), 0.2)
        case.check("check names the cause", named, case.second.found())
        case.check("no good key is unknown", case.second.token(key) in (200, 503), case.second.token(key))
        case.second.stop()
        case.second.data.rename(case.second.folder / "kept")
        case.second.start()
        is_well = poll(20, lambda: not any(node.found() for node in case.nodes), 0.2)
        case.check("on an empty directory the node joins", is_well, [node.found() for node in case.nodes])
    except Exception as error:
        case.check("runs to its end", False, repr(error))
    finally:
        case.end()


def main() -> int:
    a: argparse.Namespace = arguments(__doc__ or "", only="", lanes=4)
    report = Report("directories")
    programs = str(pathlib.Path(a.bin).resolve())
    Stubs.load()
    todo = [(kind, victim) for kind in CAUSES for victim in ("n1", "n2") if a.only in ("", kind, f"{kind}-{victim}")]
    began = time.monotonic()

    def work(take: Callable[[], tuple[str, str]]) -> None:
        with contextlib.suppress(IndexError):
            while True:
                kind, victim = take()
                Case(programs, report, kind, victim).run()

    lanes = [threading.Thread(target=work, args=(lambda: todo.pop(0),)) for _ in range(a.lanes)]
    for lane in lanes:
        lane.start()
    if a.only in ("", "seeds"):
        seeds_later(programs, report)
    for lane in lanes:
        lane.join()
    report.number(f"{time.monotonic() - began:.0f} s in all")
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
