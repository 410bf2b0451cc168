"""The members of etcd that the nodes of a `Cluster` run, and changes of the metadata."""

import itertools
import pathlib
import shutil
import subprocess
from typing import Any

from harness.cluster import Cluster
from harness.cluster_views import checks
from harness.node import poll

_changes = itertools.count(1)


def etcd_of(programs: str | pathlib.Path) -> str:
    """Returns the etcd that a new cluster of these programs runs."""
    bundled = pathlib.Path(programs).resolve().parent / "lib/posthouse/etcd"
    return str(shutil.which(bundled) or shutil.which("etcd"))


def metadata(c: Cluster, name: str) -> dict[str, Any]:
    return c.json(name, "metadata", "show")


def finding(c: Cluster, name: str) -> dict[str, str]:
    """The line of `posthouse check` about the metadata."""
    return checks(c, name)["metadata"]


def votes(c: Cluster, *names: str) -> bool:
    """True when exactly these nodes have healthy voting members, and each of them says so."""
    return all(
        not (shown := metadata(c, name))["trouble"]
        and shown["coordinator"]
        and [member["node"] for member in shown["members"]] == sorted(names)
        and all(member["state"] in ("leader", "follower") for member in shown["members"])
        for name in names
    )


def leader(c: Cluster) -> str:
    def leads(name: str) -> bool:
        return {"node": name, "state": "leader"} in metadata(c, name)["members"]

    return poll(30, lambda: next(filter(leads, c.running()), ""))


def member(c: Cluster, name: str) -> int:
    """The process id of the node's member of etcd, or 0 if it has none."""
    found = subprocess.run(["pgrep", "-f", "-P", str(c[name].pid), "data-dir"], capture_output=True, text=True)
    return int(found.stdout or 0)


def stage(c: Cluster, name: str) -> subprocess.CompletedProcess[str]:
    """Stages a change that moves no slot, which is one write to the metadata."""
    return c.run(name, "ring", "stage", name, "--zone", f"changed{next(_changes)}")


def ring_changes(c: Cluster, *names: str) -> bool:
    """Stages at the first node and applies at the last. True once all of them go by the new map."""
    if stage(c, names[0]).returncode != 0 or not (plan := c.json(names[-1], "ring", "plan")):
        return False
    if c.run(names[-1], "ring", "apply", "--version", str(plan["version"])).returncode != 0:
        return False
    return all(
        poll(20, lambda n=name: c.json(n, "ring", "show", "--here")["version"] > plan["version"]) for name in names
    )
