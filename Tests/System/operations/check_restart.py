#!/usr/bin/env python3
"""`posthouse check` and the metrics report nodes that could not start again, lost backups and a lack of failover."""

# /// rows
# [check-restart]
# shows = "check and metrics: broken files, lost backups, no failover"
# seconds = 900
# ///

import contextlib
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import time

from harness.cluster import Cluster
from harness.cluster_views import line
from harness.node import Node, Report, arguments, poll
from harness.prometheus import Scrape


class InstalledNode(Node):
    """The node starts by a symbolic link, and without root's right to read every file."""

    def command(self):
        link = pathlib.Path(self.home, "posthoused")
        if not link.exists():
            link.symlink_to(self.programs / "posthoused")
        unprivileged = ["setpriv", "--bounding-set=-all"] if os.geteuid() == 0 else []
        return [*unprivileged, str(link), *super().command()[1:]]


@contextlib.contextmanager
def replaced(path, content=None, mode=0o600):
    """Replaces or removes a file for a while."""
    os.rename(path, f"{path}.saved")
    if content is not None:
        pathlib.Path(path).write_text(content)
        os.chmod(path, mode)
    yield
    os.replace(f"{path}.saved", path)


@contextlib.contextmanager
def with_mode(path, mode):
    before = os.stat(path).st_mode
    os.chmod(path, mode)
    yield
    os.chmod(path, before)


def expect(r, node, claim, check, result, text=""):
    def found():
        rows = json.loads(node.posthouse("check", "-o", "json", check=False).stdout)
        return next((f"{row['result']}: {row['found']}" for row in rows if row["check"] == check), "absent")

    holds = poll(40, lambda: (said := found()).startswith(result) and text in said, 0.3)
    r.check(claim, holds, found())


def has_status(node, check, value):
    series = f'posthouse_check_status{{check="{check}"}}'
    return poll(60, lambda: Scrape(node.metrics()).series.get(series) == value, 0.5)


def last_backup(node):
    return Scrape(node.metrics()).series["posthouse_backup_last_timestamp_seconds"]


def one_node(r, node):
    node.create_tenant("acme")
    expect(r, node, "a single node can start again", "restart", "ok")
    expect(r, node, "and promises no failover", "failover", "absent")
    program = f"{node.home}/posthoused"
    for name, damage, text in [
        ("a mistyped setting", replaced(node.config, "drian = '1s'"), "drian"),
        ("an unreadable configuration", with_mode(node.config, 0), "Permission denied"),
        ("a key that others can read", with_mode(f"{node.data}/signing-keys.json", 0o644), "chmod 600"),
        ("a read-only audit log", with_mode(f"{node.data}/audit.log", 0o400), "audit.log"),
        ("an access log without its folder", replaced(node.config, "log.access = '/no/such/log'"), "/no/such"),
        ("a database without CURRENT", replaced(f"{node.data}/db/CURRENT"), "CURRENT"),
        ("a lost manifest", replaced(max(pathlib.Path(node.data).glob("db/MANIFEST-*"))), "MANIFEST"),
        ("a damaged mark", replaced(f"{node.data}/SYNCMARK", "x" * 4148), "SYNCMARK"),
        ("a lost signing key", replaced(f"{node.data}/signing-keys.json"), "a new key"),
        ("a removed program", replaced(program), "No such file"),
        ("a broken release", replaced(program, "#!/bin/sh\necho no library >&2\nexit 1", 0o755), "no library"),
    ]:
        with damage:
            expect(r, node, f"{name} is bad", "restart", "bad", text)
    with replaced(program, "#!/bin/sh\n", 0o755), replaced(node.config, "of_the_next_release = 1"):
        expect(r, node, "a new release judges its own settings", "restart", "ok")
    with replaced(node.config):
        r.check("check exits with 1", node.posthouse("check", check=False).returncode == 1)
        r.check("the metric is 2", has_status(node, "restart", 2))
        os.mkfifo(node.config)
        expect(r, node, "a file that hangs is a warning", "restart", "warning", "has not finished")
        r.check("and holds up no scrape", has_status(node, "restart", 1))
        writer = os.open(node.config, os.O_RDWR)
    os.close(writer)
    r.check("the metric returns to 0", has_status(node, "restart", 0))

    node.posthouse("backup", "create", f"{node.home}/first")
    node.terminate()
    shutil.rmtree(f"{node.home}/first")
    node.start()
    expect(r, node, "a backup that has vanished during a restart", "backups", "warning", "/first")
    r.check("is a metric", has_status(node, "backups", 1))
    node.posthouse("cluster", "backup", f"{node.home}/second")
    expect(r, node, "the advice ends the warning", "backups", "ok")
    for file in pathlib.Path(node.data).glob("log/*.log"):
        file.unlink()
    expect(r, node, "a log cleaner's work is found", "restart", "warning", "deleted while in use")


def own_ca(r, f):
    etcd = f.home / "etcd"
    etcd.symlink_to(shutil.which("etcd"))
    f.settings = (f"cluster.etcd_program={etcd}",)
    n1, n2 = f.add("n1"), f.add("n2")
    expect(r, n1, "two nodes cannot fail over", "failover", "warning", "three nodes")
    n3 = f.add("n3")
    f.expect("three nodes can", lambda: line(f, "n1", "failover").startswith("ok"), 240)
    expect(r, n1, "every node can start again", "restart", "ok", "n1, n2, n3 can")
    r.check("the first node judges the lines of all nodes", has_status(n1, "tenants", 1))
    r.check("and no other does", all('scope="cluster"' not in node.metrics() for node in (n2, n3)))

    def from_n3(name):
        return replaced(f.home / "n2-certs" / name, (f.home / "n3-certs" / name).read_text())

    with from_n3("node.pem"), from_n3("node.key"):
        expect(r, n1, "another node's certificate is bad", "restart", "bad", "n2: not safe")
        expect(r, n1, "its refused reload is a finding", "reload", "warning", "n2: still uses")
        r.check("the metric is that node's", has_status(n2, "restart", 2) and has_status(n1, "restart", 0))
    expect(r, n1, "the right files end the finding", "reload", "absent")
    with replaced(etcd, "#!/bin/sh\nexit 1", 0o755):
        expect(r, n1, "a broken etcd is found while its members still run", "restart", "warning", "without etcd")

    def scrape_seconds():
        began = time.monotonic()
        n2.metrics()
        return time.monotonic() - began

    os.kill(n1.pid, signal.SIGSTOP)
    times = []
    r.check(
        "the next node judges for a stalled one",
        poll(90, lambda: times.append(scrape_seconds()) or 'scope="cluster"' in n2.metrics(), 0.5),
    )
    r.check("no scrape waits for the 3 s of a report", max(times) < 3, f"{max(times):.2f} s")
    r.check("the metrics show the loss", has_status(n3, "members", 2) and has_status(n3, "failover", 1))
    os.kill(n1.pid, signal.SIGCONT)
    f["n3"].restart("cluster.majority=false")
    expect(r, n2, "a setting against failover is named", "failover", "warning", "n3: failover is off")


def managed(r, node):
    expect(r, node, "a managed node can start again", "restart", "ok")
    expect(r, node, "a cluster of one node promises no failover", "failover", "absent")
    for name in ("certificates/node.key", "cluster.toml"):
        with replaced(f"{node.data}/{name}"):
            expect(r, node, f"but not without {name}", "restart", "bad", name)
    node.posthouse("backup", "create", f"{node.home}/without-ca")
    r.check("a backup without the cluster's CA does not count", last_backup(node) == 0)
    node.terminate()
    node.posthouse("backup", "create", f"{node.home}/stopped", offline=True)
    for name in ("node.pem", "edge.pem"):
        os.remove(f"{node.data}/certificates/{name}")
    checked = subprocess.run([*node.command(), "--check"], capture_output=True, text=True, timeout=60)
    r.check("--check misses no certificate that a start rewrites", checked.returncode == 0, checked.stderr)
    node.start()
    r.check("nor does the backup of the stopped node count", last_backup(node) == 0)
    node.posthouse("cluster", "backup", f"{node.home}/with-ca")
    r.check("the cluster's backup counts", last_backup(node) > 0)


def default_configuration(r, node, folder):
    """The node reads /etc/posthouse/posthouse.toml, in a mount namespace of its own."""
    if subprocess.run(["unshare", "--mount", "true"], capture_output=True).returncode != 0:
        r.skip_part("the default configuration requires a mount namespace")
        return
    (folder / "etc/posthouse").mkdir(parents=True)
    configuration = folder / "posthouse.toml"
    configuration.write_text("drain = '1s'\n")
    script = 'mount -t overlay -o "lowerdir=$0/etc:/etc" none /etc && mount --bind "$0" /etc/posthouse && exec "$@"'
    command = ["unshare", "--mount", "sh", "-c", script, str(folder), *node.command()]
    node.terminate()
    node.command = lambda: command
    node.start()
    expect(r, node, "a node with the default configuration can start again", "restart", "ok")
    with replaced(configuration):
        expect(r, node, "cluster.toml does not hide the loss of that file", "restart", "bad", "posthouse.toml")


def main():
    a = arguments(__doc__)
    r = Report("check-restart")
    if not shutil.which("etcd"):
        return r.absent("etcd is not on PATH")
    with InstalledNode(a.bin, config="drain = '1s'\n") as node:
        one_node(r, node)
    with Cluster(a, r, nodes=0, own_ca=True) as fleet:
        own_ca(r, fleet)
    with Cluster(a, r, nodes=1) as cluster, tempfile.TemporaryDirectory() as folder:
        managed(r, cluster["n1"])
        default_configuration(r, cluster["n1"], pathlib.Path(folder))
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
