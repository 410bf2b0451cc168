#!/usr/bin/env python3
"""A release of chart 0.2.0 is upgraded and gets backups on another file system. They survive kills and a full volume,
and restore the node. Needs root."""

# /// rows
# [helm-backups]
# shows = "from the released chart to backups, kills and a restore"
# tier = "proof"
# needs = ["root", "network"]
# pages = true
# cores = 1.5
# seconds = 1500
# ///

import concurrent.futures
import contextlib
import math
import os
import pathlib
import re
import signal
import subprocess
import sys
from collections.abc import Iterator

from harness import release
from harness.debian import descendant
from harness.history import source_of
from harness.node import Publisher, poll, read_channel
from harness.release import CHART, FIRST, NAMESPACE, Release

CHANNEL = "acme/backups/one"
BACKUPS = "backup.enabled=true,backup.size=1Gi,backup.keep=2"
NAMES = ("posthouse-0", "posthouse-1", "posthouse-2")


@contextlib.contextmanager
def own_file_system(folder: pathlib.Path) -> Iterator[pathlib.Path]:
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=256m,mode=755", "backups", folder], check=True)
    try:
        yield folder
    finally:
        subprocess.run(["umount", "--lazy", folder], check=True)


def replace_pod(r: Release, name: str) -> None:
    r.kubectl("delete", "pod", name)
    r.kubectl("wait", "--for=create", f"pod/{name}", "--timeout=120s")


def upgrade_without_hooks(r: Release, *options: str) -> None:
    r.api.run("helm", "upgrade", "posthouse", CHART, "-n", NAMESPACE, "--reuse-values", "--no-hooks", *options)


def run_job(r: Release, name: str, node: int = 0) -> None:
    r.kubectl("create", "job", name, f"--from=cronjob/posthouse-backup-{node}")
    path = f"/apis/batch/v1/namespaces/{NAMESPACE}/jobs/{name}"
    r.require(f"the CronJob's job {name} succeeds", lambda: r.api.request("GET", path)[1]["status"].get("succeeded"))


def request_restore(r: Release, *keys: str) -> None:
    """Takes the manual's steps."""
    r.kubectl("delete", "statefulset", "posthouse", "--cascade=foreground")
    r.kubectl("delete", "configmap", "posthouse-restore", "--ignore-not-found")
    entries = [f"--from-literal={key}" for key in (f"id={os.urandom(4).hex()}", *keys)]
    r.kubectl("create", "configmap", "posthouse-restore", *entries)
    upgrade_without_hooks(r)


def has_tenant(r: Release, name: str) -> bool:
    return r.pods[FIRST].execute("posthouse", "tenant", "show", name).returncode == 0


def turn_on(r: Release) -> None:
    released = str(source_of("0.2.0") / "ops/helm/posthouse")
    r.helm("install", "replicas=1,service.plaintext=true,settings.auth=open,shutdown.delaySeconds=0", chart=released)
    r.require("the released chart serves", lambda: r.is_ready(1))
    r.posthouse("tenant", "create", "early")
    r.helm("upgrade")
    r.require("it upgrades with its old values", lambda: r.is_ready(1) and has_tenant(r, "early"))
    r.report.check("process 1 is the init process", r.pods[FIRST].execute("cat", "/proc/1/comm").stdout == "tini\n")
    r.report.check("a new claim is refused", "--cascade=orphan" in r.helm("upgrade", BACKUPS, check=False).stderr)
    r.kubectl("delete", "statefulset", "posthouse", "--cascade=orphan")
    r.helm("upgrade", BACKUPS)
    replace_pod(r, FIRST)
    r.require("the manual's steps add it", lambda: r.is_ready(1))


def interrupt(r: Release, folder: pathlib.Path) -> None:
    (job,) = r.stored("cronjob/posthouse-backup-0")["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"]

    def back_up() -> subprocess.CompletedProcess[str]:
        return r.pods[FIRST].execute(*job["args"])

    def is_tidy() -> bool:
        return [bool(re.fullmatch(r"\d{8}T\d{6}Z", name)) for name in os.listdir(folder)] == [True, True]

    (oldest,) = folder.iterdir()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        both = [pool.submit(back_up) for _ in range(2)]
        r.report.check("two runs at once succeed", [one.result().returncode for one in both] == [0, 0])
        r.report.check("the newest two are kept", is_tidy() and not oldest.exists())

        def kill_halfway(victim: str) -> bool:
            """Returns false if the backup was too quick."""
            node = descendant(r.pods[FIRST].container.pid, "posthoused")
            running = pool.submit(back_up)
            poll(60, lambda: running.done() or any("unfinished" in name for name in os.listdir(folder)), 0.001)
            os.kill(node, signal.SIGSTOP)
            is_halfway = any(folder.glob("*.unfinished-*"))
            if is_halfway and victim == "pod":
                r.stop(FIRST)
                r.start(FIRST)
                r.require("the pod returns", lambda: r.is_ready(1))
            else:
                if is_halfway:
                    os.kill(descendant(os.getpid(), "posthouse"), signal.SIGKILL)
                os.kill(node, signal.SIGCONT)
            return running.result().returncode != 0 and is_halfway

        for victim in ("command", "pod"):
            r.report.check(f"the {victim} is killed halfway", any(kill_halfway(victim) for _ in range(10)))
            done = back_up()
            r.report.check("the next run leaves two complete backups", done.returncode == 0 and is_tidy(), done.stderr)
    before = set(folder.iterdir())
    space = os.statvfs(folder)
    filler = folder.parent / "filler"
    filler.write_bytes(bytes(space.f_bavail * space.f_frsize - (1 << 20)))
    done = back_up()
    r.report.check("a full volume fails the run", done.returncode != 0, done.stderr)
    r.report.check(
        "the backups stay, and the node writes",
        set(folder.iterdir()) == before and r.posthouse("tenant", "create", "late"),
    )
    filler.unlink()


def restore(r: Release, folder: pathlib.Path, payloads: list[bytes]) -> None:
    volume = r.kubelet.volume(f"data-{FIRST}")
    damaged = min(folder.iterdir())
    with max(damaged.glob("*/*"), key=os.path.getsize).open("r+b") as file:
        file.seek(100_000)
        file.write(bytes(4096))
    for name, words in (("yesterday", f"there are: {damaged.name}"), (damaged.name, "cannot be verified")):
        request_restore(r, f"{FIRST}={name}")
        said = str(poll(120, lambda: r.kubelet.faults))
        r.report.check(f"backup {name} is refused", words in said and not any(volume.glob("before-*")), said[-200:])
        r.kubelet.faults.clear()
    request_restore(r, "all=latest")
    r.require("the restored node serves", lambda: r.is_ready(1) and has_tenant(r, "early"))
    read = [one.payload for one in read_channel(f"{r.pods[FIRST].address}:5000", None, CHANNEL)]
    r.report.check("it has the backup's state", read[: len(payloads)] == payloads and not has_tenant(r, "late"))
    r.posthouse("tenant", "create", "afterwards")
    replace_pod(r, FIRST)
    r.require("a restart does not restore again", lambda: r.is_ready(1) and has_tenant(r, "afterwards"))
    r.report.check("the earlier data is set aside", len(list(volume.glob("before-restore-*/db/CURRENT"))) == 1)
    r.stop(FIRST)
    r.wipe(FIRST)
    r.start(FIRST)
    r.require("an empty volume is restored too", lambda: r.is_ready(1) and has_tenant(r, "early"))
    request_restore(r, f"all={damaged.name}", "verify=false")
    r.require("verify=false accepts damage", lambda: r.is_ready(1) and damaged.name in r.pods[FIRST].log())
    r.kubectl("delete", "configmap", "posthouse-restore")


def one_node(r: Release) -> None:
    with own_file_system(r.kubelet.volume(f"node-backups-{FIRST}")) as volume:
        turn_on(r)
        payloads = [os.urandom(256 << 10) for _ in range(128)]
        publisher = Publisher(f"{r.pods[FIRST].address}:5000", None, window=8)
        for number, payload in enumerate(payloads, 1):
            publisher.publish(CHANNEL, payload, producer=1, number=number)
        publisher.finish(60)
        run_job(r, "first")
        interrupt(r, volume / FIRST)
        restore(r, volume / FIRST, payloads)
        r.uninstall()


def order_of_pods(r: Release) -> None:
    """This concerns the StatefulSet's controller alone, so no pod is started."""
    r.start(*NAMES, after=math.inf)
    r.helm("install")
    r.require("three pods exist", lambda: len(r.pods) == 3)
    r.kubectl("delete", "statefulset", "posthouse", "--cascade=orphan")
    upgrade_without_hooks(r, f"--set={BACKUPS}")
    for name in NAMES:
        replace_pod(r, name)
        mounts = r.stored("pod", name)["spec"]["containers"][0]["volumeMounts"]
        r.report.check(f"{name} returns with the backup volume", "node-backups" in str(mounts))
    r.uninstall()
    r.start(*NAMES)


def three_nodes(r: Release) -> None:
    r.helm("install", "backup.enabled=true,backup.existingClaim=shared")
    r.require("three pods share a backup volume", lambda: r.is_settled(3))
    r.posthouse("tenant", "create", "early")
    for node in range(3):
        run_job(r, f"node-{node}", node)
    r.posthouse("tenant", "create", "late")
    bootstraps = r.bootstraps()
    request_restore(r, "all=latest")
    r.require("the restored cluster serves", lambda: r.is_settled(3) and has_tenant(r, "early"), 480)
    r.report.check("it is the cluster of the backups", not has_tenant(r, "late") and r.bootstraps() == bootstraps)
    r.kubectl("delete", "configmap", "posthouse-restore")
    r.uninstall()


if __name__ == "__main__":
    sys.exit(release.main("helm-backups", __doc__, {"one": one_node, "order": order_of_pods, "three": three_nodes}))
