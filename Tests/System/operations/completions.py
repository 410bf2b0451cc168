#!/usr/bin/env python3
"""Presses Tab in interactive bash, zsh and fish against a running node, and checks the resulting words."""

# /// rows
# [completions]
# shows = "Tab in bash, zsh and fish: commands, nodes, tenants, channels"
# seconds = 120
# ///

import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile

from harness.node import Node, Publisher, Report, arguments, poll
from harness.shells import SHELLS, Shell, prepare_home

ODD = "acme/odd/a b;$(touch ran)`touch ran`*'\"!x\\é"
CHANNELS = ["acme/team/demo", "acme/port/a:b=c@de", ODD, "acme/control/a\x1b[2Jb", "acme/quote/'q'"]
# The typed text, and the last word after Tab.
CASES = [
    ("posthouse ten", "tenant"),
    ("posthouse gossip peer ", "ls"),
    ("posthouse help sec", "security"),
    ("posthouse help tenant su", "suspend"),
    ("posthouse channel tail --fol", "--follow"),
    ("posthouse status -o w", "wide"),
    ("posthouse status --output=w", "--output=wide"),
    ("posthouse node show no", "north1"),
    ("posthouse -o json tenant show ac", "acme"),
    ("posthouse tenant create ac", "ac"),
    ("posthouse channel grant acme/team/demo gl", "globex"),
    ("posthouse channel tail -fn 5 acme/t", "acme/team/demo"),
    ("posthouse channel show acme/port/a:b=c@d", "acme/port/a:b=c@de"),
    ("posthouse channel show acme/o", ODD),
    ("posthouse channel show acme/odd/a\\ b", ODD),
    ("posthouse channel show 'acme/odd/a b", ODD),
    ('posthouse channel show "acme/o', ODD),
    ("posthouse channel show 'acme/q", "acme/quote/'q'"),
    ("posthouse channel show acme/c", "acme/c"),
    ("posthouse --admin-socket ~/linked.sock key ls gl", "globex"),
    ("posthouse --admin-socket ~/missing.sock key ls gl", "gl"),
    ("posthouse --context de", "desk"),
    ("posthouse tls show issued/ca.p", "issued/ca.pem"),
    ("posthouse --ca=issued/ca.p", "--ca=issued/ca.pem"),
    ("posthouse status --data iss", "issued"),
    ("posthoused --auth r", "required"),
]


def publish(node: Node, key: str, channels: list[str]) -> None:
    publisher = Publisher(node.grpc, node.token(key))
    for channel in channels:
        publisher.publish(channel, b"hello")
    publisher.finish()
    assert not publisher.refused and publisher.error is None, (publisher.refused, publisher.error)


def test_shell(report: Report, name: str, home: pathlib.Path, environment: dict[str, str]) -> None:
    command, load = SHELLS[name]
    shell = Shell(command, home, environment)
    try:
        shell.enter(f"{load}; record loaded")
        for typed, wanted in CASES:
            got = shell.complete(typed).removesuffix("/")
            report.check(f"{name}: {typed}", got == wanted, "" if got == wanted else repr(got))
        report.check(f"{name}: no part of a name is run", not (home / "ran").exists())
    finally:
        shell.close()


def test_limits(report: Report, node: Node, key: str, environment: dict[str, str]) -> None:
    def ask(line: str) -> tuple[int, list[str]]:
        command = ["posthouse", "completion", "zsh", "--line", f"posthouse {line}"]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=25)
        return done.returncode, done.stdout.splitlines()[1:]

    publish(node, key, [f"acme/many/a{n}" for n in range(1000)] + ["acme/many/b"])
    _, names = ask("channel show acme/many/")
    report.check("a truncated list extends no word", len(names) == 1001 and os.path.commonprefix(names) == "acme/many/")
    report.check("a longer prefix reaches the rest", ask("channel show acme/many/b") == (0, ["acme/many/b"]))
    report.check("a whole name completes to itself", ask("usage acme") == (0, ["acme"]))
    report.check("an overlong line is refused", ask("x" * 20000) == (2, []))
    os.kill(node.pid, signal.SIGSTOP)
    report.check("a frozen node times out", ask("usage ") == (7, []))
    node.kill9()
    report.check("a stopped node's database stays closed", ask(f"--data {node.data} usage ") == (5, []))


def main() -> int:
    a = arguments(__doc__)
    report = Report("completions")
    if missing := [name for name in SHELLS if not shutil.which(name)]:
        return report.absent(", ".join(missing))
    with tempfile.TemporaryDirectory(prefix="posthouse-tab-") as folder:
        home = pathlib.Path(folder)
        environment = prepare_home(home, pathlib.Path(a.bin).resolve())
        for line in (
            "tls init --dir ca --name tab",
            "tls issue --dir ca --node north1 --out issued",
            f"context add desk --admin-socket {home}/linked.sock --use",
        ):
            subprocess.run(["posthouse", *line.split()], env=environment, cwd=home, check=True, capture_output=True)
        cluster = ["--node-name", "north1", "--cluster", "127.0.0.1:0", "--cert-dir", f"{home}/issued"]
        with Node(a.bin, keep=a.keep, extra=cluster) as node:
            (home / "linked.sock").symlink_to(node.admin)
            poll(30, lambda: node.posthouse("status", check=False).returncode == 0)
            node.create_tenant("globex")
            key = node.create_tenant("acme")
            publish(node, key, CHANNELS)
            for name in SHELLS:
                test_shell(report, name, home, environment)
            test_limits(report, node, key, environment)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
