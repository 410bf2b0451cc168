#!/usr/bin/env python3
"""The first node starts on an empty disk while the others are down, and bootstraps a second cluster. Nothing of that
cluster reaches the real one, whether the metadata is embedded or in etcd."""

# /// rows
# [second-bootstrap]
# shows = "a node that bootstraps by mistake brings nothing along"
# seconds = 400
# ///

import pathlib
import shutil
import sys

from harness.cluster import Cluster
from harness.node import Report, arguments


def keys(f: Cluster, name: str) -> str:
    return pathlib.Path(f.nodes[name].data, "signing-keys.json").read_text()


def bootstrap_again(f: Cluster) -> str:
    """Returns the real cluster's signing keys. Those of the second cluster get a higher edition."""
    f.expect("the cluster is at rest", lambda: not f.troubles())
    real = keys(f, "n2")
    for node in f.nodes.values():
        node.kill9()
    shutil.rmtree(f.nodes["n1"].data)
    f.nodes["n1"].start().posthouse("signing-key", "rotate", "--yes")
    return real


def start_others(f: Cluster) -> None:
    for name in list(f.nodes)[1:]:
        f.nodes[name].start()
    f.expect("the first node stops serving", lambda: f.nodes["n1"].get("/readyz")[0] == 503)


def expect_keys(r: Report, f: Cluster, real: str) -> None:
    f.expect("all nodes have the same keys", lambda: len({keys(f, name) for name in f.nodes}) == 1, 30)
    r.check("which are the real cluster's", keys(f, "n1") == real)


def embedded(r: Report, f: Cluster) -> None:
    real = bootstrap_again(f)
    start_others(f)
    expect_keys(r, f, real)


def etcd(r: Report, f: Cluster) -> None:
    real = bootstrap_again(f)
    start_others(f)
    f.expect("it asks for a restart", lambda: "start it anew" in f.nodes["n1"].log())
    f["n1"].restart("cluster.found_after=60s")
    expect_keys(r, f, real)


def seeds(r: Report, f: Cluster) -> None:
    """A new node that was first started without its seeds."""
    real = keys(f, "n1")
    f.add("n4", "cluster.seeds=").posthouse("signing-key", "rotate", "--yes")
    f["n4"].restart(f"cluster.seeds={f['n1'].cluster_address}")
    expect_keys(r, f, real)


def used(r: Report, f: Cluster) -> None:
    real = bootstrap_again(f)
    f.nodes["n1"].create_tenant("stray")
    start_others(f)
    f.expect("with a tenant it stays apart", lambda: "has tenants or messages" in f.run("n1", "check").stdout, 15)
    r.check("the other node keeps its keys", keys(f, "n2") == real)
    f.nodes["n1"].kill9()
    shutil.rmtree(f.nodes["n1"].data)
    f["n1"].configure(f"cluster.seeds={f['n2'].cluster_address}")
    f.nodes["n1"].start()
    expect_keys(r, f, real)


def main() -> int:
    a = arguments(__doc__, only="")
    r = Report("second bootstrap")
    if not shutil.which("etcd"):
        return r.absent("no etcd")
    for case in (embedded, etcd, seeds, used):
        if a.only in ("", case.__name__):
            with Cluster(a, r, nodes=2 if case in (embedded, used) else 3, own_ca=True) as f:
                case(r, f)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
