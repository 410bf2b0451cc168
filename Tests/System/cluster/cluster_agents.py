#!/usr/bin/env python3
"""Published agents on three real nodes: a Skytale pair and slim-bindings 1.4.1 and 3.3.8 in all four
scenarios, the ends of each on different nodes and the owner of the channel on the third, by the same drivers as on one
node: each alone (with --counts proof), all at once, and while a fourth node joins and one hands its slots over and
leaves.

A one-to-one conversation of SLIM has no owner: it goes straight from node to node. 3.3.8 gives a group's channel an
id of its own choice, and so an owner by chance."""

# /// rows
# [cluster-agents]
# shows = "Skytale and SLIM agents whose ends and owner are on three nodes"
# cores = 1.5
# seconds = 400
# full = 900
# http3 = true
# ///

import concurrent.futures
import re
import sys

from harness.cluster import Cluster
from harness.cluster_talks import FAMILIES, Talks, begin, skytale_chat
from harness.cluster_views import agree, members
from harness.node import Report, arguments, poll
from harness.slim_pair import SCENARIOS, NotInstalled, slim_python

# The first and the second end, and the owner.
PLACES = [("n1", "n2", "n3"), ("n2", "n3", "n1"), ("n3", "n1", "n2")]


# --- names by their owner ------------------------------------------------------------------------


# --- conversations -------------------------------------------------------------------------------


def alone(t: Talks, versions: list[str], places) -> None:
    for place in places:
        t.skytale("alone", place)
        for version in versions:
            for scenario in t.a.only.split(","):
                talk = t.slim_over if scenario.startswith("grp") else t.slim
                talk("alone", version, scenario, place)


def together(t: Talks, versions: list[str]) -> None:
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        talks = [pool.submit(t.slim, "beside all others", version, scenario, place)
                 for version, place in zip(versions, PLACES[1:]) for scenario in t.a.only.split(",")]
        talks.append(pool.submit(t.skytale, "beside all others", PLACES[0]))
        for talk in talks:
            talk.result()


# --- nodes that come and go ----------------------------------------------------------------------


def middle(t: Talks, versions: list[str]) -> None:
    """All talk from n1 to n2 over n3 while n4 joins and one leaves: n3 with its channels when slots move, else n4."""
    r, c = t.r, t.c
    place = PLACES[0]
    chat = skytale_chat(t, place)
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        talks = begin(t, chat, pool, [("while nodes come and go", version, scenario, place)
                                      for version in versions for scenario in t.a.only.split(",")],
                      count=t.a.n or 30, gap=1.0)
        c.add("n4")
        r.check("all have it in the ring", poll(30, lambda: all(
            any(n["name"] == "n4" for n in (c.json(m, "ring", "show", "--here") or {"nodes": []})["nodes"])
            for m in ("n1", "n2", "n3", "n4"))))
        leaving, staying = ("n3", "n4") if t.a.moves == "yes" else ("n4", "n3")
        if t.a.moves == "yes":
            r.check("n4 gets its share", poll(60, lambda: agree(c, ["n1", "n2", "n3", "n4"])))
        told = c.run("n1", "node", "drain", leaving)
        r.check(f"{leaving} is told to hand its slots over", told.returncode == 0, told.stderr)
        if t.a.moves == "yes":
            r.check(f"{leaving} owns nothing any more", poll(60, lambda: slots(c, leaving) == 0),
                    slots(c, leaving))
        going = sum(not talk.done() for talk in talks)
        c[leaving].stop()
        r.check("the conversations were in the middle", going == len(talks) and chat.sent[0] > 3,
                f"{going} of {len(talks)}")
        r.check("the others see that it is gone", poll(30, lambda: all(
            members(c, n).get(leaving) in ("left", "dead") for n in ("n1", "n2", staying))),
            members(c, "n1"))
        for talk in talks:
            talk.result()
    chat.end(lambda what, condition, detail="": r.check(
        f"Skytale while nodes come and go: {what}", condition, detail))
    if t.a.moves == "yes":
        for version in versions:
            t.slim("afterwards", version, "grp-mls", ("n1", "n2", "n4"))


def slots(c: Cluster, name: str) -> int:
    ring = c.json("n1", "ring", "show") or {"nodes": []}
    return next((n["slots"] for n in ring["nodes"] if n["name"] == name), -1)


# --- what went over the links --------------------------------------------------------------------


def links(c: Cluster, name: str) -> dict[str, float]:
    """The link metrics of a node, summed up over its peers."""
    text = c[name].metrics()
    sums: dict[str, float] = {}
    for line in text.splitlines():
        if match := re.match(r"(posthouse_(?:link|slim)_\w+)(?:\{[^}]*\})? (\S+)$", line):
            sums[match[1]] = sums.get(match[1], 0) + float(match[2])
    return sums


def crossed(t: Talks, names: list[str]) -> None:
    for name in names:
        sums = links(t.c, name)
        t.r.check(f"{name}: messages went over its links, none was lost there",
                  sums["posthouse_link_sent_total"] > 100 and not any(
                      sums[f"posthouse_{trouble}_total"] for trouble in
                      ("link_refused", "link_resets", "link_lost", "slim_unreachable")),
                  {key.removeprefix("posthouse_"): int(value) for key, value in sums.items()
                   if key.startswith("posthouse_link") and value and "bytes" not in key})


def main() -> int:
    a = arguments(__doc__, n=0, versions=",".join(FAMILIES), only=",".join(SCENARIOS),
                  parts="",      # of tokens,alone,together,middle; empty: all that the counts ask for
                  moves="yes")   # whether slots that hold something are handed over
    r = Report("agents on a cluster")
    versions = [version for version in a.versions.split(",") if version]
    parts = (a.parts or "tokens,together,middle" + ",alone" * (a.counts == "proof")).split(",")
    try:
        for version in versions:
            slim_python(version)
    except NotInstalled as error:
        return r.absent(str(error))
    if "tokens" in parts:
        with Cluster(a, r, "auth=required") as c:
            t = Talks(r, c, a, "shim")
            for place in PLACES if a.counts == "proof" else PLACES[:1]:
                t.skytale("with tokens", place)
            t.skytale("of two tenants, with tokens", PLACES[1], key_of_others=t.tenant("globex"))
    if {"alone", "together", "middle"} & set(parts):
        with Cluster(a, r, "auth=open") as c:
            t = Talks(r, c, a, "keyless")
            if "alone" in parts:
                alone(t, versions, PLACES if a.counts == "proof" else PLACES[:1])
            if "together" in parts:
                together(t, versions)
                crossed(t, ["n1", "n2", "n3"])
            if "middle" in parts:
                middle(t, versions)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
