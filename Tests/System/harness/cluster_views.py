"""What tests ask about a `Cluster`."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from harness.cluster import Cluster

SENT_SERIES = re.compile(r'^posthouse_cluster_sent_bytes_total\{from_region="(\w+)",to_region="(\w+)"\} (\S+)$', re.M)


def settled(c: Cluster, names: Iterable[str]) -> bool:
    """These nodes go by one map, in which no slot moves."""
    rings = [c.json(name, "ring", "show", "--here") for name in names]
    return all(rings) and len({ring["revision"] for ring in rings}) == 1 and rings[0]["moving"] == 0


def agree(c: Cluster, names: Iterable[str]) -> bool:
    """These nodes have settled on a map in which every node has slots."""
    names = list(names)
    ring = settled(c, names) and c.json(names[0], "ring", "show", "--here")
    return bool(ring) and all(node["slots"] > 0 for node in ring["nodes"])


def whole(c: Cluster, asked: str = "n1") -> bool:
    """Every copy that is wanted is there."""
    ring = c.json(asked, "ring", "show")
    nodes = ring["nodes"] if ring else []
    return (
        bool(nodes)
        and ring["moving"] == 0
        and all(node["copies_whole"] == node["copies_wanted"] > 0 for node in nodes if node["slots"])
    )


def members(c: Cluster, asked: str) -> dict[str, str]:
    return {node["name"]: node["member"] for node in c.json(asked, "node", "ls") or []}


def checks(c: Cluster, asked: str) -> dict[str, dict]:
    """The lines of `posthouse check` by their names; none if the node does not answer."""
    rows = c.json(asked, "check")
    return {row["check"]: row for row in rows} if isinstance(rows, list) else {}


def line(c: Cluster, asked: str, check: str) -> str:
    """Result, text and remedy of one line; empty when `check` has none."""
    rows = c.json(asked, "check")
    found = [row for row in rows if row["check"] == check] if isinstance(rows, list) else []
    return "".join(f"{row['result']}: {row['found']} -> {row['do']}" for row in found)


def sent(c: Cluster) -> dict[tuple[str, str], float]:
    """The bytes so far from each region to each other one."""
    series = [one for node in c.nodes.values() for one in SENT_SERIES.findall(node.metrics())]
    return {(source, target): float(value) for source, target, value in series if source != target}
