#!/usr/bin/env python3
"""Four real nodes in two regions. A tenant that is made in a region has its messages and keys on that region's disks
alone, whichever node its agents use. A tenant that is bound while it opens channels loses none. Bindings outlive a
restart, and refusals say why."""

# /// rows
# [regions]
# shows = "a bound tenant's messages and keys are on its region's disks alone"
# cores = 1
# seconds = 240
# full = 600
# http3 = true
# ///

import argparse
import json
import pathlib
import sys
import threading
import uuid

from harness.cluster import EMBEDDED, Cluster
from harness.node import Publisher, Report, arguments, poll, read_channel
from harness.slim_raw import group
from harness.slim_wire import Name, SlimStream

REGIONS = {"n1": "us", "n2": "us", "n3": "eu", "n4": "eu"}
US, EU = ["n1", "n2"], ["n3", "n4"]


def publish(c: Cluster, node: str, jwt: str, words: dict[str, str]) -> bool:
    """Publishes one word to each channel; true when all are acknowledged."""
    publisher = Publisher(c[node].grpc, jwt)
    for channel, word in words.items():
        publisher.publish(channel, word.encode())
    publisher.finish()
    return not publisher.refused and not publisher.error


def read(c: Cluster, node: str, jwt: str, channel: str) -> list[str]:
    return [one.payload.decode() for one in read_channel(c[node].grpc, jwt, channel)]


def unread(c: Cluster, node: str, jwt: str, words: dict[str, str]) -> list[str]:
    """The channels that lack their word."""
    return [channel for channel, word in words.items() if word not in read(c, node, jwt, channel)]


def markers(org: str, count: int) -> dict[str, str]:
    return {f"{org}/rooms/{uuid.uuid4().hex[:8]}": uuid.uuid4().hex for _ in range(count)}


def publish_to_groups(c: Cluster, node: str, org: str, jwt: str) -> list[str]:
    """Has an app publish a word to each of four SLIM groups. Returns the words."""
    with SlimStream(c[node].grpc, "A", jwt) as app, SlimStream(c["n3"].grpc, "A", jwt) as member:
        app.own, member.own = Name.of(f"{org}/apps/one", 1), Name.of(f"{org}/apps/two", 2)
        words = markers(org, 4)
        for name, word in words.items():
            member.subscribed(group(name, "A"))
            app.publish(group(name, "A"), word.encode())
        poll(10, lambda: len(member.payloads()) >= len(words))
    return list(words.values())


def holders(c: Cluster, words: list[str]) -> dict[str, int]:
    """How many of the words are in the files of each node's data directory; nodes without any are left out."""
    found: dict[str, set[str]] = {}
    for node in REGIONS:
        for path in pathlib.Path(c[node].data).rglob("*"):
            try:
                data = path.read_bytes().rstrip(b"\0") if path.is_file() else b""
            except FileNotFoundError:
                continue
            found.setdefault(node, set()).update(word for word in words if word.encode() in data)
    return {node: len(here) for node, here in found.items() if here}


def check_only_on(r: Report, c: Cluster, what: str, words: list[str], nodes: list[str]) -> None:
    wanted = dict.fromkeys(nodes, len(words))
    found = poll(10, lambda: holders(c, words) == wanted, 0.2)
    r.check(f"{what}: on the disks of {' and '.join(nodes)} alone", found, "" if found else holders(c, words))


def refusals(r: Report, c: Cluster) -> None:
    for words, code, text in [
        (["globex", "mars"], 3, "the regions are eu, us"),
        (["nobody", "eu"], 3, "no tenant nobody"),
        (["globex", "eu", "--unbind"], 2, "not both"),
    ]:
        done = c.run("n2", "tenant", "region", *words)
        r.check(
            f"tenant region {' '.join(words)}: {text}", done.returncode == code and text in done.stderr, done.stderr
        )


def bind_under_load(r: Report, c: Cluster, jwt: str) -> dict[str, str]:
    """Binds globex to us while agents in both regions open channels. Returns the acknowledged words."""
    said = markers("globex", 3)
    r.check("globex has channels before its binding", publish(c, "n3", jwt, said))
    done = threading.Event()

    def open_channels(node: str) -> None:
        for _ in range(100):
            words = markers("globex", 1)
            if publish(c, node, jwt, words):
                said.update(words)
            if done.wait(0.02):
                return

    agents = [threading.Thread(target=open_channels, args=(node,)) for node in ("n1", "n4")]
    for agent in agents:
        agent.start()
    bound = c.run("n4", "tenant", "region", "globex", "us", "-o", "json")
    done.set()
    for agent in agents:
        agent.join()
    shown = json.loads(bound.stdout or "{}")
    r.check("globex is bound to us", shown.get("state") == "kept" and shown["nodes"] == US, bound.stdout + bound.stderr)
    r.check(f"all its {len(said)} channels are read", not (lost := unread(c, "n3", jwt, said)), lost)
    listed = c.json("n2", "channel", "ls", "globex/")
    r.check("and lie in its slots", listed and all(one["slot"] in shown["slots"] for one in listed), listed)
    return said


def scenario(r: Report, c: Cluster, count: int) -> None:
    jwts = {"globex": c["n1"].token(c.json("n1", "tenant", "create", "globex")["api_key"])}
    refusals(r, c)
    old = bind_under_load(r, c, jwts["globex"])
    new = markers("globex", count)
    r.check("globex publishes at a node in eu", publish(c, "n4", jwts["globex"], new))
    check_only_on(r, c, "its new messages", list(new.values()), US)

    org = "acme"
    made = c.run("n2", "tenant", "create", org, "--region", "eu", "-o", "json")
    if not r.check("acme is made in eu", json.loads(made.stdout or "{}").get("region") == "eu", made.stderr):
        return
    label = uuid.uuid4().hex
    jwt = c["n1"].token(c.json("n1", "key", "create", org, "--label", label)["api_key"])
    said = markers(org, count)
    r.check("acme publishes at a node in us", publish(c, "n1", jwt, said))
    check_only_on(r, c, "its messages, channel names and key", [*said.values(), *said, label], EU)
    channel = next(iter(said))
    granted = c.run("n1", "channel", "grant", channel, "globex")
    r.check(
        "a grant opens its channel to globex", read(c, "n2", jwts["globex"], channel) == [said[channel]], granted.stderr
    )
    check_only_on(r, c, "its SLIM groups' messages", publish_to_groups(c, "n2", org, jwt), EU)

    regions = {one["tenant"]: one["region"] for one in c.json("n1", "tenant", "ls")}
    r.check("tenant ls has the regions", regions == {org: "eu", "globex": "us"}, regions)
    notes = c.json("n3", "ring", "plan")["notes"]
    r.check("ring plan says that eu is small", any("eu, where 2 nodes accept slots" in one for one in notes), notes)
    lines = grades(c, "n3")
    r.check("and so does check", lines.get("regions") == "warning", lines)

    c["n1"].kill9()
    c["n1"].start()
    kept = {one["tenant"]: one["state"] for one in c.json("n1", "ring", "show")["bindings"]}
    r.check("the bindings outlive kill -9 of the founder", kept == {org: "kept", "globex": "kept"}, kept)
    r.check("acme's channels are read there", not (lost := unread(c, "n1", jwt, said)), lost)
    freed = c.json("n2", "tenant", "region", "globex", "--unbind")
    r.check("globex is unbound", freed and freed["region"] is None, freed)
    r.check("and has all its channels", not (lost := unread(c, "n4", jwts["globex"], old | new)), lost)


def grades(c: Cluster, node: str) -> dict[str, str]:
    return {one["check"]: one["result"] for one in json.loads(c.run(node, "check", "-o", "json").stdout or "[]")}


def run(r: Report, a: argparse.Namespace, *settings: str) -> None:
    with Cluster(a, r, *settings, nodes=len(REGIONS), regions=list(REGIONS.values())) as c:
        scenario(r, c, 12 if a.counts == "ci" else 200)


def main() -> int:
    a = arguments(__doc__ or "")
    r = Report("regions")
    run(r, a, EMBEDDED)
    if a.counts != "ci":
        run(r, a)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
