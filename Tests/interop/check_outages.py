#!/usr/bin/env python3
"""What `posthouse check` says while slots have no quorum, and after one backup is restored beside empty nodes."""

import os
import shutil
import signal
import sys

from kit.fleet import Fleet
from kit.node import Report, arguments


def line(f: Fleet, name: str, check: str) -> str:
    """Result and text of one line; empty when check has none."""
    rows = f.json(name, "check")
    found = [row for row in rows if row["check"] == check] if isinstance(rows, list) else []
    return "".join(f"{row['result']}: {row['found']}" for row in found)


def quorum(r: Report, f: Fleet) -> None:
    for name in ("n2", "n3"):
        os.kill(f.nodes[name].pid, signal.SIGSTOP)
    f.expect("with both followers paused, slots have no quorum", lambda: "no quorum" in line(f, "n1", "slots"), 30)
    for name in ("n2", "n3"):
        os.kill(f.nodes[name].pid, signal.SIGCONT)
    f.expect("when they continue, all is well", lambda: not f.troubles(), 120)
    for name in ("n2", "n3"):
        f.nodes[name].kill9()
    f.expect("with both down, etcd does not answer", lambda: line(f, "n1", "metadata").startswith("bad"))
    r.check("and slots have no quorum", "no quorum" in line(f, "n1", "slots"))
    r.check("nothing says that channels are served", "are served" not in f.run("n1", "check").stdout)
    f.nodes["n2"].start()
    f.expect("one follower makes a quorum", lambda: (text := line(f, "n1", "slots")) and "no quorum" not in text)


def restore(r: Report, f: Fleet) -> None:
    f.nodes["n2"].create_tenant("acme")
    f.nodes["n2"].posthouse("backup", "create", f"{f.home}/backup")
    for node in f.nodes.values():
        node.kill9()
    for node in f.nodes.values():
        shutil.rmtree(node.data)
    f.tool("backup", "restore", "--from", f"{f.home}/backup", "--data", f.nodes["n2"].data)
    f.configure("n1", f"cluster.seeds={f.addresses['n2']}")
    for node in f.nodes.values():
        node.begin()
    f.nodes["n2"].finish_start()
    r.check("the metadata is recovered", f.succeeds("n2", "metadata", "recover", "--yes"))
    for name in ("n1", "n3"):
        r.check(f"{name} is replaced", f.succeeds("n2", "node", "replace", name, "--allow-loss", "--yes"))
    f.expect("the restored node is ready", lambda: f.nodes["n2"].get("/readyz")[0] == 200)
    r.check("check says to repeat revocations", line(f, "n2", "restore").startswith("warning"))


def main() -> int:
    a = arguments(__doc__, only="")
    r = Report("check in outages")
    if not shutil.which("etcd"):
        return r.absent("no etcd")
    for case in (quorum, restore):
        if a.only in ("", case.__name__):
            with Fleet(a, r) as f:
                f.form()
                f.expect("the cluster is at rest", lambda: not f.troubles())
                case(r, f)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
