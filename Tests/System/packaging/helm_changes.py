#!/usr/bin/env python3
"""Under load, `helm upgrade` replaces every pod and scales from 3 to 5 to 3, and no message is lost. Needs root."""

# /// rows
# [helm-changes]
# shows = "a rolling upgrade and 3 to 5 to 3 pods lose nothing; an impossible change drains no node"
# tier = "proof"
# needs = ["root", "network"]
# pages = true
# cores = 1.5
# seconds = 2400
# ///

import random
import sys
import threading
import time
from collections.abc import Iterator

import grpc
from harness import release
from harness.argo import HookError, Sync
from harness.failover_traffic import Producer, go_on, wrongs
from harness.node import Stubs, dial, poll
from harness.release import CHART, NAMESPACE, SERVICE, Release

CHANNELS = [f"acme/load/c{number}" for number in range(8)]
OPEN = ("service.plaintext=true", "settings.auth=open")


def service(r: Release) -> Iterator[str]:
    """Each connection goes to a ready endpoint of the client service."""
    while True:
        yield random.choice(poll(300, lambda: r.kubelet.lookup(SERVICE))) + ":5000"


class Reader(threading.Thread):
    """Follows a channel, and resumes after its last message when the stream ends."""

    def __init__(self, addresses: Iterator[str], channel: str) -> None:
        super().__init__(daemon=True)
        self.addresses, self.channel, self.error = addresses, channel, None
        self.got: list[tuple[int, bytes]] = []
        self.over = threading.Event()
        self.start()

    def run(self) -> None:
        pb, services = Stubs.channel()
        while not self.over.wait(0.1):
            request = pb.ReadRequest(channel=self.channel, from_sequence=len(self.got) + 1, follow=True)
            with dial(next(self.addresses)) as connection:
                try:
                    for message in services.ChannelServiceStub(connection).Read(request):
                        self.got.append((message.sequence, message.payload))
                except grpc.RpcError:
                    continue


class Load:
    def __init__(self, r: Release) -> None:
        self.r, self.since = r, time.monotonic()
        self.producers = [Producer(service(r), name, n, 0.1) for n, name in enumerate(CHANNELS, 1)]
        self.readers = [Reader(service(r), name) for name in CHANNELS]
        r.require("publishes are acknowledged", lambda: go_on(self.producers))

    def settles(self, what: str, count: int) -> None:
        self.r.require(f"{what}: {count} pods serve", lambda: self.r.is_settled(count) and go_on(self.producers), 480)
        longest = max(producer.longest_wait(self.since) for producer in self.producers)
        self.r.report.number(f"{what}: longest wait {longest:.1f} s")
        self.since = time.monotonic()

    def verify(self) -> None:
        for producer in self.producers:
            producer.over.set()
        self.r.require("every publish is answered", lambda: not any(one.is_alive() for one in self.producers))
        found = [one for name in CHANNELS for one in wrongs(next(service(self.r)), name, self.producers, self.readers)]
        self.r.report.check("every message is stored and delivered once, in order", not found, found[:5] or "")
        self.r.report.number(f"{sum(one.sent for one in self.producers)} messages")
        for reader in self.readers:
            reader.over.set()


def upgrade_and_scale(r: Release) -> None:
    r.helm("install", *OPEN)
    r.require("the cluster forms", lambda: r.is_settled(3))
    load, old, bootstraps = Load(r), r.pods, r.bootstraps()
    r.helm("upgrade", "image.tag=next", "settings.retention.age=30d")
    load.settles("rolling upgrade", 3)
    new = r.pods
    r.report.check("every pod has a new address", all(new[name].address != old[name].address for name in old))
    for name, pod in old.items():
        said = [line for line in pod.log().splitlines() if "handed over to followers" in line]
        r.report.check(f"{name} has handed its slots over", said and '"left":0' in said[-1], said or pod.log()[-1500:])
    silent = [pod.name for pod in [*old.values(), *new.values()] if "of a silent node fail over" in pod.log()]
    r.report.check("no slot had to fail over", not silent, silent or "")
    for count in (5, 3):
        r.helm("upgrade", f"replicas={count}")
        load.settles(f"scaled to {count}", count)
    r.wipe("posthouse-4")
    r.api.run("helm", "rollback", "posthouse", "-n", NAMESPACE)
    load.settles("rolled back, onto an old and an empty volume", 5)
    r.report.check("scaling has restarted no pod", all(r.pods[name] is pod for name, pod in new.items()))
    r.report.check("no other cluster was bootstrapped", r.bootstraps() == bootstraps)
    load.verify()
    r.uninstall()


def from_one_node(r: Release) -> None:
    r.helm("install", *OPEN, "replicas=1")
    r.require("one pod serves", lambda: r.is_settled(1))
    load = Load(r)
    for count in (3, 1):
        r.helm("upgrade", f"replicas={count}")
        load.settles(f"from {4 - count} to {count}", count)
    load.verify()
    r.uninstall()


def impossible(r: Release) -> None:
    """Each change also removes two pods, so a hook would drain their nodes before the change fails."""
    installed = (*OPEN, "persistence.size=1.5Gi", "shutdown.delaySeconds=0", "fullnameOverride=posthouse")
    r.helm("install", *installed)
    r.require("the cluster forms", lambda: r.is_settled(3))

    def is_undrained() -> bool:
        return [node["ring"] for node in r.nodes().values()] == ["serving"] * 3

    for value in ("persistence.size=2Gi", "persistence.storageClass=fast", "nameOverride=other"):
        said = r.helm("upgrade", "replicas=1", value, check=False).stderr
        is_named = f"{value.partition('=')[0]}: a StatefulSet cannot change" in said
        r.report.check(f"Helm refuses {value}, and drains no node", is_named and is_undrained(), said[-300:])
    for value, words in (("persistence.size=2Gi", "data::2Gi"), ("settings.retention.aeg=1d", "retention.aeg")):
        said = ""
        try:
            Sync(r, CHART, *installed, "replicas=1", value).begin()
        except HookError as error:
            said = str(error)
            r.kubectl("delete", "job", "posthouse-drain")
        is_named = "no node was drained" in said and words in said
        r.report.check(f"the hook refuses {value}, and drains no node", is_named and is_undrained(), said[-300:])
    r.helm("upgrade", "replicas=1", "persistence.size=1.50Gi")
    r.require("the same size in other words is accepted", lambda: r.is_settled(1), 480)
    r.uninstall()


if __name__ == "__main__":
    parts = {"three": upgrade_and_scale, "one": from_one_node, "impossible": impossible}
    sys.exit(release.main("helm-changes", __doc__, parts))
