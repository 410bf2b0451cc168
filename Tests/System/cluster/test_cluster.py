#!/usr/bin/env python3
"""Three real nodes: they agree on a map, outlive kill -9 of each in turn (the founder
too), a fourth joins, an unknown certificate does not get in. Operators' commands see the
whole cluster, whichever node they ask; `check` says what is wrong with any node."""

# /// rows
# [cluster]
# shows = "three nodes: one map, kill and start of each, joins, refusals"
# seconds = 300
# ///

import glob
import json
import pathlib
import signal
import subprocess
import sys
import urllib.request

from harness.cluster import NO_FAILOVER, Cluster
from harness.cluster_views import agree, checks, members
from harness.node import Publisher, Report, _die_with_parent, arguments, poll
from harness.steady_use import skills


def agents(c: Cluster, node: str, skill: str) -> list[str]:
    return sorted(line.split()[0] for line in skills(c[node], "discover", skill).splitlines())


FAKETIME = next(iter(glob.glob("/usr/lib/*/faketime/libfaketime.so.1")), "")


def ahead(c: Cluster) -> str:
    """A folder whose posthoused runs with a clock three minutes ahead."""
    folder = pathlib.Path(c.home) / "ahead"
    folder.mkdir()
    programs = pathlib.Path(c.a.bin).resolve()
    (folder / "posthouse").symlink_to(programs / "posthouse")
    (folder / "posthoused").write_text(
        f"#!/bin/sh\nexport LD_PRELOAD={FAKETIME} FAKETIME=+180s FAKETIME_DONT_FAKE_MONOTONIC=1\n"
        f'exec {programs}/posthoused "$@"\n')
    (folder / "posthoused").chmod(0o755)
    return str(folder)


def operators(r: Report, c: Cluster, key: str) -> dict[str, str]:
    """A channel on each node; each command finds each of them, whichever node it asks. Returns them by their owners."""
    names = list(c.nodes)
    channels = {n: c.name_of(n) for n in names}
    publisher = Publisher(c["n1"].grpc, c["n1"].token(key))
    for channel in channels.values():
        for number in range(3):
            publisher.publish(channel, f"message {number}".encode())
    publisher.finish()
    r.check("three messages go into a channel of each node", not publisher.refused and not publisher.error,
            publisher.refused or publisher.error)

    def listed(asked: str, *words: str) -> dict[str, str]:
        return {row["channel"]: row["node"] for row in c.json(asked, "channel", "ls", "acme/", *words) or []}

    everything = {channel: n for n, channel in channels.items()}
    r.check("channel ls lists the channels of all nodes, on each", all(listed(n) == everything for n in names),
            [listed(n) for n in names])
    paged: list[str] = []
    while page := c.run("n2", "channel", "ls", "--limit", "1", "-o", "name",
                              *(["--after", paged[-1]] if paged else [])).stdout.split():
        paged += page
    r.check("page by page, too", sorted(paged) == sorted(everything), paged)
    r.check("with --here what is on the asked node's disk",
            all(list(listed(n, "--here")) == [channels[n]] for n in names), [listed(n, "--here") for n in names])
    following = dict(zip(names, names[1:] + names[:1], strict=True))
    shown = {n: c.json(following[n], "channel", "show", channels[n]) for n in names}
    r.check("channel show, asked elsewhere, shows what the owner has",
            all(one and one["last_sequence"] == 3 and one["node"] == n for n, one in shown.items()), shown)
    tails = {n: c.json(following[n], "channel", "tail", channels[n], "-n", "2", "--hex") for n in names}
    wanted = [f"message {number}".encode().hex() for number in (1, 2)]
    r.check("channel tail gets the messages from the owner",
            all(one and [row["payload"] for row in one] == wanted for one in tails.values()), tails)
    checked = c.json("n3", "channel", "verify")
    r.check("channel verify reads every node's archive", checked and checked["ok"] and checked["messages"] == 9, checked)
    one = c.json("n3", "channel", "verify", channels["n1"])
    r.check("or that of one channel at its owner", one and one["channels"] == 1 and one["messages"] == 3, one)

    c.run("n1", "tenant", "create", "globex")
    granted = c.run("n2", "channel", "grant", channels["n1"], "globex")
    r.check("channel grant, asked elsewhere, finds the channel", granted.returncode == 0
            and "No message was stored" not in granted.stdout, granted.stdout + granted.stderr)
    extra = c.name_of("n3")
    publisher = Publisher(c["n3"].grpc, c["n3"].token(key))
    publisher.publish(extra, b"to be deleted")
    publisher.finish()
    gone = c.run("n1", "channel", "delete", extra, "--yes", "-o", "json")
    r.check("channel delete, asked elsewhere, erases it at the owner", gone.returncode == 0
            and json.loads(gone.stdout)["messages"] == 1 and not any(extra in listed(n) for n in names),
            gone.stdout + gone.stderr)
    audits = [n for n in names for line in pathlib.Path(c[n].data, "audit.log").read_text().splitlines()
              if "channel.delete" in line and extra in line]
    r.check("once, and in the owner's audit log", audits == ["n3"], audits)
    return channels


def with_one_away(r: Report, c: Cluster, away: str, channels: dict[str, str]) -> None:
    """Lists have what the others have, and say what is missing."""
    asked = next(n for n in channels if n != away)
    for words, what in (("channel", "ls", "acme/"), "channels"), (("tenant", "ls"), "tenants"), (("usage",), "tenants"):
        done = c.run(asked, *words, "-o", "json")
        rows = json.loads(done.stdout or "null")
        told = json.loads(done.stderr.splitlines()[-1]) if done.stderr else {}
        r.check(f"without {away} {' '.join(words)} lists what it reaches and says what is missing",
                isinstance(rows, list) and done.returncode == 5
                and [one["node"] for one in told.get("missing", [])] == [away]
                and (what == "tenants" or sorted(row["channel"] for row in rows)
                     == sorted(name for n, name in channels.items() if n != away)),
                done.stdout + done.stderr)
    shown = c.run(asked, "channel", "show", channels[away])
    r.check(f"a channel of {away} is not called missing: its owner is", shown.returncode == 5 and away in shown.stderr,
            shown.stderr)


def main() -> int:
    a = arguments(__doc__)
    r = Report("cluster")
    if not FAKETIME:
        return r.absent("there is no libfaketime")
    with Cluster(a, r, NO_FAILOVER, regions=["local"], own_ca=True) as c:
        everyone = ["n1", "n2", "n3"]
        r.check("they agree on a map in which each owns slots", poll(20, lambda: agree(c, everyone)))
        ring = c.json("n2", "ring", "show")
        r.check("each owns a third", sorted(n["slots"] for n in ring["nodes"]) == [1365, 1365, 1366],
                ring)
        r.check("all know each other, with times", poll(20, lambda: all(
            sorted(members(c, n).values()) == ["alive", "alive", "self"]
            and all(row["rtt_median_ns"] for row in c.json(n, "gossip", "rtt"))
            for n in everyone)), [members(c, n) for n in everyone])

        # Two who apply at once.
        c.run("n1", "ring", "stage", "n2", "--weight", "200")
        version = str(c.json("n1", "ring", "plan")["version"])
        both = [subprocess.Popen(
            [str(pathlib.Path(a.bin) / "posthouse"), "ring", "apply", "--version", version,
             "--admin-socket", c[n].admin], stdout=subprocess.PIPE,
            stderr=subprocess.PIPE) for n in ("n2", "n3")]
        codes = sorted(p.wait(30) for p in both)
        r.check("of two `ring apply` one wins, the other gets a conflict", codes == [0, 6], codes)

        r.check("where nothing was stored slots change at once", poll(20, lambda: agree(c, everyone))
                and sorted(n["slots"] for n in c.json("n1", "ring", "show")["nodes"])
                == [1024, 1024, 2048], c.json("n1", "ring", "show"))

        tenant = json.loads(c.run("n1", "tenant", "create", "acme", "-o", "json").stdout)
        request = urllib.request.Request(f"http://{c['n1'].http}/v1/relays")
        request.add_header("Authorization", "Bearer " + tenant["api_key"])
        relays = json.loads(urllib.request.urlopen(request, timeout=10).read())["relays"]
        r.check("GET /v1/relays lists the nodes with region and addresses",
                [n["name"] for n in relays] == everyone and all(
                    n["region"] == "local" and n["grpc"] == c[n["name"]].grpc
                    and n["available"] for n in relays), relays)

        # One agent at each node; found at every node, under its own name and no other.
        for n in everyone:
            skills(c[n], "register", f"agent-{n}", "translate", f"only-{n}")
        found = poll(20, lambda: all(agents(c, n, "translate") == [f"agent-{m}" for m in everyone]
                                     for n in everyone))
        r.check("an agent's skills, made known at one node, are found at every node", found,
                [agents(c, n, "translate") for n in everyone])
        r.check("the exchanges are with the other nodes", sorted(
            p["name"] for p in c.json("n2", "gossip", "peer", "ls") or []) == ["n1", "n3"],
            c.run("n2", "gossip", "peer", "ls", "-o", "json").stdout[:300])

        channels = operators(r, c, tenant["api_key"])
        found = poll(20, lambda: all(
            {"links", "clocks", "relays", "certificates"} <= set(rows := checks(c, n))
            and all(row["result"] == "ok" for row in rows.values())
            and "failover is manual" in rows["failover"]["found"] for n in everyone))
        r.check("check looks at links, clocks, relay ids and certificates of all, and says that failover is manual", found,
                [checks(c, n) for n in everyone] if not found else "")

        # Each in turn, the founder (n1) too.
        for name in ("n2", "n3", "n1"):
            others = [n for n in everyone if n != name]
            c[name].kill9()
            r.check(f"the others see that {name} is gone", poll(30, lambda: all(
                members(c, n).get(name) == "dead" for n in others)),
                [members(c, n) for n in others])
            if name == "n2":
                with_one_away(r, c, name, channels)
            if name == "n1":
                down = c.run("n2", "ring", "history")
                r.check("the metadata answers without the founder", down.returncode == 0, down.stderr)
                # A node starts while etcd has no majority.
                c["n3"].kill9()
                c["n3"].start()
            c[name].restart(programs=ahead(c) if name == "n2" else "")
            r.check(f"{name} is back", poll(30, lambda: all(
                members(c, n).get(name) == "alive" for n in others)),
                [members(c, n) for n in others])
            if name == "n2":
                r.check("check on every node says whose clock is wrong", poll(20, lambda: all(
                    (row := checks(c, n).get("clocks"))["result"] == "bad" and row["nodes"] == ["n2"]
                    for n in everyone)), [checks(c, n).get("clocks") for n in everyone])
        r.check("they agree again", poll(20, lambda: agree(c, everyone)))

        # A fourth; the tenant of n1 has it wait for its slots' hand-over, or get them at once.
        c.add("n4")
        r.check("it is in the ring", poll(20, lambda: any(
            n["name"] == "n4" for n in (c.json("n2", "ring", "show") or {"nodes": []})["nodes"])))

        # Somebody with a certificate of another authority of the same name.
        other = c.home / "other"
        other.mkdir()
        tool = str(pathlib.Path(a.bin) / "posthouse")
        subprocess.run([tool, "tls", "init", "--dir", str(other / "ca"), "--name", "prod"],
                       check=True, capture_output=True)
        subprocess.run([tool, "tls", "issue", "--dir", str(other / "ca"), "--node", "n9", "--out",
                        str(other / "certs")], check=True, capture_output=True)
        seed = c["n1"].cluster_address
        with open(other / "log", "wb") as log:
            stranger = subprocess.Popen(
                [str(pathlib.Path(a.bin) / "posthoused"), "--data", str(other / "data"), "--grpc",
                 "127.0.0.1:0", "--http", "127.0.0.1:0", "--registry", "off", "--cluster",
                 "127.0.0.1:0", "--cert-dir", str(other / "certs"), "--seeds", seed],
                stdout=subprocess.PIPE, stderr=log, preexec_fn=_die_with_parent)
        # The one that calls looks at the other's certificate first.
        said = poll(20, lambda: b"other_authority" in (other / "log").read_bytes()
                    and "refused_by_peer" in c["n1"].log())
        r.check("a node of another authority gets nowhere, and both logs say why", said)
        r.check("it says itself that it is not in", poll(
            20, lambda: b"not in the cluster yet" in (other / "log").read_bytes()))
        stranger.send_signal(signal.SIGTERM)
        r.check("and ends when told", stranger.wait(20) is not None)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
