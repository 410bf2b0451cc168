#!/usr/bin/env python3
"""Three regions of one node each. Tenants are bound beside names that hash to their slots: one before an upgrade,
one while it publishes and nodes are killed, and one at its creation. Each keeps its data and its rights. Then their
region is lost, and the other names keep theirs.

--old 0.4.0  begins with that version, or with the programs in a folder; by default a setting has this version bind
             as that one does
"""

# /// rows
# [binding-neighbours]
# shows = "names that share a bound tenant's slots survive its region, and a killed node loses nothing of a binding"
# cores = 1
# seconds = 600
# [binding-upgrade]
# shows = "a binding of version 0.4.0 migrates in a rolling upgrade"
# args = "--old 0.4.0"
# area = "upgrades"
# needs = ["release 0.4.0"]
# seconds = 900
# ///

import asyncio
import itertools
import logging
import sys
import threading
import time

from harness.cluster import Cluster
from harness.cluster_views import line
from harness.history import COMMITS, released
from harness.node import Publisher, Report, SkytaleStream, arguments, poll, read_channel
from harness.region_fleet import add_in_region, settle
from harness.slim_wire import xxh64
from harness.source_sdk import Agent

NODES = ["eu1", "us1", "ap1"]
HOLD_BACK = "cluster.private_slots=false"
BULK = 200


def slot_of(name: str) -> int:
    return xxh64(name.encode()) >> 52


def neighbour(prefix: str, of: str) -> str:
    """Returns a name with this prefix that hashes to the slot of another."""
    return next(name for n in itertools.count() if slot_of(name := f"{prefix}{n}") == slot_of(of))


class Tenant:
    """A tenant, and the messages that were acknowledged to it."""

    def __init__(self, f: Cluster, name: str, *options: str):
        self.f = f
        self.name = name
        self.key = f.json("eu1", "tenant", "create", name, *options)["api_key"]
        self.token = f["eu1"].token(self.key)
        self.sent: dict[str, list[bytes]] = {}

    def publish(self, channel: str, count: int = 1, size: int = 0, seconds: float = 120) -> None:
        """Repeats the messages, as a producer may, until all are acknowledged."""
        sent = self.sent.setdefault(channel, [])
        payloads = {n: f"{channel} {n}".encode().ljust(size) for n in range(len(sent) + 1, len(sent) + count + 1)}

        def attempt() -> bool:
            publisher = Publisher(self.f["eu1"].grpc, self.token)
            for number, payload in payloads.items():
                publisher.publish(channel, payload, producer=7, number=number, synced=True)
            publisher.finish()
            return len(publisher.acked) == count

        if not poll(seconds, attempt):
            raise RuntimeError(f"{channel} takes no message")
        sent.extend(payloads.values())

    def read(self, channel: str) -> list[bytes] | None:
        """None: the read has failed."""
        try:
            return [one.payload for one in read_channel(self.f["eu1"].grpc, self.token, channel, timeout=20)]
        except Exception:
            return None

    def check_messages(self) -> None:
        wrong = [name for name, sent in self.sent.items() if not poll(20, lambda n=name, s=sent: self.read(n) == s)]
        self.f.report.check(f"{self.name} reads each of its messages once", not wrong, wrong)

    def signs_in(self, key: str = "") -> bool:
        return self.f["eu1"].call("POST", "/v1/tokens", key=key or self.key)[0] // 100 == 2

    def agent(self) -> Agent:
        url = f"http://{self.f['eu1'].http}"
        return Agent("shop", url, self.key, data_dir=self.f.home / self.name, nearest=False, skill_secret="0f" * 16)

    def submit(self, skill: str) -> None:
        async def run() -> None:
            async with self.agent() as agent:
                agent.skill(skill)(lambda call: "done")
                await agent.start()
                await agent.call(skill, "")
                await agent.submit(skill, "", delay=3600)

        asyncio.run(run())

    def check_job(self, skill: str) -> None:
        found = poll(60, lambda: "delayed" in self.f.run("eu1", "queue", "calls", f"{self.name}/{skill}").stdout, 0.5)
        self.f.report.check(f"{self.name} has its job of {skill}", found)


class Neighbours:
    """A channel, a queue and a tenant whose names hash to the slot of a name."""

    def __init__(self, acme: Tenant, of: str, label: str):
        self.acme = acme
        acme.publish(neighbour(f"acme/{label}/", of))
        self.skill = neighbour(f"acme//{label}-", of).removeprefix("acme//")
        acme.submit(self.skill)
        self.tenant = Tenant(acme.f, neighbour(f"{label}-", of))

    def check(self) -> None:
        self.acme.check_job(self.skill)
        self.acme.f.report.check(f"{self.tenant.name} signs in", poll(60, self.tenant.signs_in, 0.5))


class Bound(Tenant):
    """A tenant with all that a relocation must take along."""

    def fill(self) -> None:
        self.shared, self.withdrawn = f"{self.name}/rooms/shared", f"{self.name}/rooms/withdrawn"
        for channel in [self.shared, self.withdrawn, neighbour(f"{self.name}/rooms/", self.name)]:
            self.publish(channel, 3)
            self.f["eu1"].posthouse("channel", "grant", channel, "acme")
        self.f["eu1"].posthouse("channel", "revoke", self.withdrawn, "acme")
        self.revoked = self.f.json("eu1", "key", "create", self.name)
        self.f["eu1"].posthouse("key", "revoke", self.revoked["key_id"], "--yes")
        self.skill = neighbour(f"{self.name}//report-", self.name).split("/")[-1]
        self.submit(self.skill)
        # A node that is killed may lose the counts of its last two seconds.
        self.check_usage(self.skill)

    def check_usage(self, skill: str) -> None:
        is_counted = poll(20, lambda: skill in self.f.run("eu1", "usage", self.name, "--calls").stdout)
        self.f.report.check(f"the usage of {self.name} has its call of {skill}", is_counted)

    def check(self, acme: Tenant) -> None:
        f, check = self.f, self.f.report.check

        def has_moved() -> bool:
            shown = f.json("eu1", "tenant", "region", self.name) or {}
            return shown.get("state") == "kept" and min(shown["slots"]) >= 4096

        f.expect(f"{self.name} is kept in private slots", has_moved, 120)
        self.publish(self.shared)
        self.check_messages()
        self.check_job(self.skill)
        self.submit("later")
        count = sum(map(len, self.sent.values()))
        check("its usage has its messages", poll(20, lambda: f["eu1"].usage_messages(self.key) >= count, 0.5))
        self.check_usage(self.skill)
        self.check_usage("later")
        check(
            "its key signs in, and its revoked key does not",
            self.signs_in() and not self.signs_in(self.revoked["api_key"]),
        )
        check("its grant holds", poll(10, lambda: acme.read(self.shared) == self.sent[self.shared]))
        check("its withdrawn grant does not", acme.read(self.withdrawn) is None)
        f["eu1"].posthouse("channel", "revoke", self.shared, "acme")
        check("the grant can be withdrawn", acme.read(self.shared) is None)
        listed = [one["channel"] for one in f.json("eu1", "channel", "ls", f"{self.name}/rooms/")]
        check("each of its channels is listed once", sorted(listed) == sorted(self.sent), listed)


def check_erased(f: Cluster, node: str, tenants: list[Bound]) -> None:
    """A stopped node lists the channels of the slots that it owned."""
    f[node].kill9()
    listed = f[node].posthouse("channel", "ls", "--limit", "1000", "-o", "name", offline=True).stdout.split()
    left = [name for name in listed for tenant in tenants if name.startswith(f"{tenant.name}/")]
    f.report.check(f"{node} has channels, but none of a bound tenant", listed and not left, left)
    f[node].start()
    settle(f)


def upgrade(f: Cluster, acme: Tenant) -> tuple[Bound, Neighbours]:
    globex = Bound(f, "globex", "--region", "us")
    globex.fill()
    beside = Neighbours(acme, "globex", "early")
    f.report.check(
        "before the upgrade its slot is in us alone", not f.json("eu1", "ring", "owner", "globex")["followers"]
    )
    for name in NODES:
        f[name].settings.pop("cluster.private_slots", None)
        f[name].restart(programs=f.a.bin)
        settle(f)
    globex.check(acme)
    return globex, beside


def bind_with_kills(f: Cluster, acme: Tenant) -> tuple[Bound, Neighbours]:
    initech = Bound(f, "initech")
    initech.fill()
    busy = f.name_of("ap1", "initech/rooms/")
    initech.publish(busy, BULK, 64 << 10)
    beside = Neighbours(acme, busy, "busy")
    done = threading.Event()

    def keep_publishing() -> None:
        while not done.wait(0.01):
            initech.publish(busy, 4)

    writer = threading.Thread(target=keep_publishing, daemon=True)
    writer.start()
    f["eu1"].posthouse("tenant", "region", "initech", "us", "--no-wait")
    time.sleep(0.3)
    f["us1"].kill9()
    state = f.json("eu1", "tenant", "region", "initech")["state"]
    f.report.check("us1 is killed during the copy", state == "moving", state)
    count = len(initech.sent[busy])
    f.report.check("initech publishes meanwhile", poll(60, lambda: len(initech.sent[busy]) > count + 8))
    subscriber = SkytaleStream(f["ap1"].grpc, initech.token, keep_payloads=False)
    subscriber.subscribe(busy)
    f["us1"].start()
    subscriber.reader.join(120)
    is_frozen = subscriber.error is not None
    f["ap1"].kill9()
    f.report.check("the freeze closes a stream, and the channel's owner is killed at once", is_frozen)
    subscriber.close()
    count = len(initech.sent[busy])
    f.report.check("initech publishes without that node", poll(100, lambda: len(initech.sent[busy]) > count + 8))
    f["ap1"].start()
    poll(120, lambda: (f.json("eu1", "tenant", "region", "initech") or {}).get("state") == "kept", 0.5)
    done.set()
    writer.join()
    settle(f)
    initech.check(acme)
    return initech, beside


def lose_us(f: Cluster, bound: list[str]) -> None:
    f.nodes.pop("us1").kill9()
    for name in bound:
        f.report.check(f"{name} is unbound", f.succeeds("eu1", "tenant", "region", name, "--unbind", "--no-wait"))
    f.report.check("us1 is forgotten", f.succeeds("eu1", "node", "forget", "us1", "--allow-loss", "--yes"))


def scenario(f: Cluster) -> None:
    for name in NODES:
        add_in_region(f, name, *([] if f.a.old else [HOLD_BACK]), programs=f.a.old)
        settle(f)
    f.expect("etcd holds the metadata", lambda: not f.troubles() and "in etcd" in line(f, "eu1", "metadata"), 120)
    acme = Tenant(f, "acme")
    globex, early = upgrade(f, acme)
    initech, busy = bind_with_kills(f, acme)
    before = Neighbours(acme, "hooli", "before")
    hooli = Bound(f, "hooli", "--region", "us")
    hooli.fill()
    after = Neighbours(acme, "hooli", "after")
    hooli.check(acme)
    verified = f.run("eu1", "channel", "verify")
    f.report.check("no channel is damaged", verified.returncode == 0, verified.stdout + verified.stderr)

    check_erased(f, "ap1", [globex, initech, hooli])
    f["us1"].restart()
    settle(f)
    for tenant in (globex, initech, hooli):
        tenant.check_messages()
        f.report.check(f"{tenant.name} signs in after a restart", poll(20, tenant.signs_in))
    f["eu1"].posthouse("tenant", "delete", "hooli", "--yes")
    is_erased = poll(30, lambda: not f.json("eu1", "channel", "ls", "hooli/") and not hooli.signs_in(), 0.5)
    f.report.check("hooli can be deleted", is_erased)
    slots = f.json("eu1", "ring", "show", "--slots")[:4096]
    exposed = [slot for slot in slots if len(slot["followers"]) < 2]
    f.report.check("every hash slot has a replica in each region", not exposed, exposed)
    lose_us(f, ["globex", "initech", "hooli"])
    acme.check_messages()
    for neighbours in (early, busy, before, after):
        neighbours.check()


def main() -> int:
    logging.disable(logging.ERROR)
    a, report = arguments(__doc__, old=""), Report("binding-neighbours")
    if a.old in COMMITS:
        a.old = str(released(a.old).programs)
    with Cluster(a, report, "loops=2", nodes=0, own_ca=True) as f:
        scenario(f)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
