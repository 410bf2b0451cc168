#!/usr/bin/env python3
"""The metadata moves: by command while the cluster serves, with its host killed in the middle, not without an etcd
program, and into an external etcd with TLS and out again."""

# /// rows
# [etcd-moves]
# shows = "the metadata moves: by command, over kill -9, to an etcd with TLS"
# tier = "proof"
# seconds = 900
# ///

import argparse
import contextlib
import pathlib
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator

from harness import etcd
from harness.cluster import EMBEDDED, NODES, Cluster
from harness.node import Node, Report, _die_with_parent, arguments, poll
from harness.ports import free_port
from harness.steady_use import Traffic

AUTO = "cluster.metadata=auto"


def command(a: argparse.Namespace, r: Report) -> None:
    with Cluster(a, r, EMBEDDED, own_ca=True) as f:
        key = f.nodes["n1"].create_tenant("acme")
        f.nodes["n1"].posthouse("backup", "create", f"{f.home}/backup")
        r.check("check accepts an embedded store that was asked for", etcd.finding(f, "n1")["result"] == "ok")
        f["n1"].restart(AUTO)
        f["n2"].restart(AUTO)
        f.expect("the move waits for all nodes", lambda: "n3 has another" in f.run("n2", "metadata", "move").stderr)
        f["n3"].restart(AUTO, "cluster.etcd_program=no-such-etcd")
        f.expect("and for three with etcd", lambda: "cluster has 2" in f.run("n2", "metadata", "move").stderr)
        row = etcd.finding(f, "n3")
        r.check("check says why, and the cost", "no-such-etcd" in row["found"] and "failover" in row["found"], row)
        f["n3"].restart(AUTO)
        f.expect("a change is staged", lambda: etcd.stage(f, "n3").returncode == 0)
        r.check("an existing cluster does not move by itself", etcd.metadata(f, "n1")["store"] == "embedded")
        history = [row["version"] for row in f.json("n1", "ring", "history")]
        with Traffic(f, key):
            moved = f.run("n2", "metadata", "move")
            r.check("one command moves it", moved.returncode == 0, moved.stderr)
            f.expect("etcd gets three voters", lambda: etcd.votes(f, *NODES))
        r.check("the staged change has moved", f.json("n3", "ring", "show")["staged"])
        r.check("and the history", [row["version"] for row in f.json("n3", "ring", "history")] == history)
        r.check("the command may be repeated", f.json("n3", "metadata", "move")["generation"] == 1)
        f.nodes["n1"].kill9()
        shutil.rmtree(f.nodes["n1"].data)
        f.tool("backup", "restore", "--from", f"{f.home}/backup", "--data", f.nodes["n1"].data)
        f.nodes["n1"].start()
        r.check("the host's backup from before the move hosts nothing", etcd.metadata(f, "n1")["store"] == "etcd")
        f.expect("and gets a member", lambda: etcd.votes(f, *NODES) and etcd.ring_changes(f, *NODES))


def crashes(a: argparse.Namespace, r: Report) -> None:
    """The host dies later and later after it has started etcd, until the third member votes."""
    with Cluster(a, r, nodes=0, own_ca=True) as f:
        for name in NODES:
            f.add(name)
        host, stores = f.nodes["n1"], []
        for turn in range(60):
            poll(30, lambda: etcd.member(f, "n1"), 0.005)
            time.sleep(0.02 * turn)
            host.kill9()
            host.start()
            stores.append((shown := etcd.metadata(f, "n1"))["store"])
            if len(shown["members"]) == 3:
                break
        r.check("the host died before and after the commit", set(stores) == {"embedded", "etcd"}, len(stores))
        r.check("the embedded store never came back", stores == sorted(stores))
        f.expect(
            "the move ends in one etcd", lambda: etcd.votes(f, *NODES) and etcd.metadata(f, "n3")["generation"] == 1
        )
        f.expect("the ring changes", lambda: etcd.ring_changes(f, *NODES))
        r.check("no data of interrupted moves is left", len(list(pathlib.Path(host.data).glob("etcd/*/member"))) == 1)


def certificates(folder: pathlib.Path) -> None:
    for name in ("authority", "server", "client"):
        words = f"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 -subj /CN={name}"
        words += f" -keyout {name}.key -out {name}.pem"
        if name != "authority":
            words += " -CA authority.pem -CAkey authority.key -addext subjectAltName=IP:127.0.0.1"
            words += " -addext basicConstraints=CA:FALSE"
        subprocess.run(["openssl", *words.split()], cwd=folder, check=True, capture_output=True)


@contextlib.contextmanager
def own_etcd(folder: pathlib.Path, data: str, port: int) -> Iterator[None]:
    """An etcd that demands client certificates."""
    url, peer = f"https://127.0.0.1:{port}", f"unix://{data}:1"
    words = f"etcd --data-dir {data} --listen-client-urls {url} --advertise-client-urls {url} --listen-peer-urls {peer}"
    words += f" --initial-advertise-peer-urls {peer} --initial-cluster default={peer} --client-cert-auth"
    words += " --trusted-ca-file authority.pem --cert-file server.pem --key-file server.key"
    with subprocess.Popen(words.split(), cwd=folder, stderr=subprocess.DEVNULL, preexec_fn=_die_with_parent) as etcd:
        try:
            yield
        finally:
            etcd.kill()


def external(a: argparse.Namespace, r: Report) -> None:
    with Cluster(a, r, nodes=0, own_ca=True) as f:
        certificates(f.home)
        port = free_port()
        plain = (f"cluster.metadata=etcd://127.0.0.1:{port}", f"cluster.etcd_ca={f.home}/authority.pem")
        with own_etcd(f.home, "first", port):
            f.add("n1", *plain)
            f.expect(
                "without a client certificate, check says why not", lambda: "TLS" in etcd.finding(f, "n1")["found"]
            )
            f.settings = (*plain, f"cluster.etcd_cert={f.home}/client.pem", f"cluster.etcd_key={f.home}/client.key")
            f["n1"].restart(*f.settings)
            f.expect("with one, the metadata moves", lambda: etcd.finding(f, "n1")["found"] == "in an external etcd")
            f.add("n2")
            f.add("n3")
            r.check("no node runs a member", not any(etcd.member(f, name) for name in NODES))
            f.nodes["n1"].kill9()
            f.expect("the ring changes without the founder", lambda: etcd.ring_changes(f, "n2", "n3"))
            f.nodes["n1"].start()
        with own_etcd(f.home, "second", port):
            f.expect("an etcd that lost its data is noticed", lambda: "has lost" in etcd.finding(f, "n2")["found"])
            r.check("and filled again by command", f.succeeds("n2", "metadata", "recover", "--yes"))
            f.expect("the ring changes", lambda: etcd.ring_changes(f, *NODES))
        for name in NODES:
            f[name].restart(AUTO, "cluster.etcd_ca=", "cluster.etcd_cert=", "cluster.etcd_key=")
        r.check("set to auto, the nodes recover into their own", f.succeeds("n3", "metadata", "recover", "--yes"))
        f.expect("which gets three voters", lambda: etcd.votes(f, *NODES))
        with own_etcd(f.home, "third", port):
            for name in NODES:
                f[name].restart(*f.settings)
            r.check("from there a command moves to an external one", f.succeeds("n1", "metadata", "move"))
            f.expect(
                "the members end",
                lambda: not any(etcd.member(f, name) for name in NODES) and etcd.ring_changes(f, *NODES),
            )


def settings(a: argparse.Namespace, r: Report) -> None:
    for value in ("etcd", "external", "etcd://", "etcd://127.0.0.1", "https://127.0.0.1:1"):
        node = Node(a.bin, extra=["--cluster", "127.0.0.1:0", "--set", f"cluster.metadata={value}", "--check"])
        done = subprocess.run(node.command(), capture_output=True, text=True, timeout=30)
        node.close()
        r.check(f"cluster.metadata = {value} is refused", done.returncode == 2 and "etcd://HOST:PORT" in done.stderr)


def main() -> int:
    a = arguments(__doc__, only="")
    r = Report("etcd moves")
    if not shutil.which("etcd"):
        return r.absent("no etcd")
    for step in (settings, command, crashes, external):
        if a.only in ("", step.__name__):
            step(a, r)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
