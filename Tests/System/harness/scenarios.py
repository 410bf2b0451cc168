"""The situation in which each procedure of the manual is used, and the result that its page promises.

The scenarios of a layout share a cluster in this order, and each also runs alone."""

import json
import operator
import re
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from harness.hosts import CONFIGURATION
from harness.manual_blocks import all_blocks
from harness.node import poll
from harness.operated_cluster import SPARE_ADDRESS, THREE, WAIT, Layout, OperatedCluster, require

OWN_CA = Layout()
MANAGED = Layout(is_managed=True)
EMBEDDED = Layout(cluster_settings='metadata = "embedded"')
RELEASED = Layout(version="released")
LAYOUTS = {"own-ca": OWN_CA, "managed": MANAGED, "embedded": EMBEDDED, "released": RELEASED}
PLANNED_VERSION = {"N": r"$(posthouse ring plan 2>&1 | grep -oP 'apply --version \K\d+')"}


@dataclass(frozen=True)
class Scenario:
    play: Callable[[OperatedCluster], None]
    layout: Layout
    procedures: tuple[str, ...]
    # The lines of `check` that rightly warn afterwards.
    warnings: set[str] = field(default_factory=set)
    # The cluster is unfit for another scenario afterwards.
    is_last: bool = False
    # The cluster loses its quorum or its data, so calls may fail.
    is_disaster: bool = False

    @property
    def name(self) -> str:
        return self.play.__name__.replace("_", "-")


SCENARIOS: list[Scenario] = []


def scenario(layout: Layout, *procedures: str, **traits: object) -> Callable:
    def register(play: Callable[[OperatedCluster], None]) -> Callable[[OperatedCluster], None]:
        SCENARIOS.append(Scenario(play, layout, procedures, **traits))
        return play

    return register


def slots(c: OperatedCluster, name: str) -> int:
    return c.ask(f"node show {name}")["slots"]


def await_failover(c: OperatedCluster, name: str) -> None:
    require(poll(90, lambda: slots(c, name) == 0, 1), f"the slots of {name} fail over")


def lose_disk(c: OperatedCluster, name: str) -> None:
    c[name].crash()
    c[name].run("find /var/lib/posthouse -mindepth 1 -delete")


def grow(c: OperatedCluster, *names: str) -> None:
    for name in names:
        if name not in c.members:
            c.add(name)
    c.wait()


# A block with the name `look` needs only a healthy cluster, on whatever page it is.
LOOKS = sorted({block.procedure for block in all_blocks() if (block.procedure or "").endswith("/look")})
PLAIN = (*LOOKS, "tenants/limits")


@scenario(
    OWN_CA, *PLAIN, "own-ca/own", "tenants/create", "runbooks/calls/retry", "runbooks/calls/find", "access/verify"
)
def everyday_commands(c: OperatedCluster) -> None:
    for procedure in PLAIN:
        c.follow(procedure)
    c.follow("runbooks/calls/retry")
    call = c["n1"].run("posthouse queue calls acme/backlog-0 -o name").split()[0]
    c.follow("runbooks/calls/find", {"ID": call})
    c["n1"].environment["last_week"] = c["n1"].run("posthouse audit verify --data /var/lib/posthouse -o name").strip()
    c["n1"].run(
        "split -n l/3 /var/lib/posthouse/audit.log; gzip <xaa >audit.log.2.gz; mv xab audit.log.1; mv xac audit.log"
    )
    c.follow("access/verify")


@scenario(
    OWN_CA,
    "access/tokens",
    "manual-setups/keys",
    "access/contexts",
    "access/list",
    "access/rotate",
    "runbooks/calls/refused",
)
def tokens_and_keys(c: OperatedCluster) -> None:
    def is_valid(token: str) -> bool:
        return not c["n2"].type(f"posthouse node ls --address n3.example.org:5443 --tls --admin-token {token}").status

    c["n1"].run("mkdir -p /etc/prometheus")
    carol, alice = dict.fromkeys(re.findall(r"pha_\w+", c.follow("access/tokens")))
    require(is_valid(carol) and not is_valid(alice), "another node refuses only the revoked token")
    c["n1"].type("curl -X POST -H 'Authorization: Bearer sk_live_mistyped' http://127.0.0.1:8080/v1/tokens")
    require(poll(30, lambda: "refused" in c["n1"].journal()), "the log names the refusal")
    c.follow("runbooks/calls/refused")
    key = c.ask("key create acme")
    c["n1"].run(f"umask 077; echo {key['api_key']} >acme.key")
    c.follow("access/list", {"relay.example.org": "relay.example.org:8443"})
    c.follow("manual-setups/keys", {"KEY_ID": key["key_id"]})
    c["n2"].run(f"umask 077; echo {carol} >eu.token")
    c.follow("access/contexts", {"home/me": "$HOME"})
    c["n2"].run("rm .config/posthouse/contexts.toml")
    c.follow("access/rotate")
    require(is_valid(carol), "a token survives one rotation")
    c.follow("access/rotate", {"rotate": "rotate --yes"})
    require(poll(30, lambda: not is_valid(carol), 1), "a second rotation revokes the token")


@scenario(OWN_CA, "own-ca/issue", "tls/try-node", "tls/try")
def first_certificates(c: OperatedCluster) -> None:
    host = c.site.boot("n5")
    host.run("rm -r /etc/posthouse")
    c.follow("own-ca/issue")
    node = c.begin("tls/try-node")
    ready = poll(60, lambda: re.search(r"READY .* edge-tls=\S+:(\d+)", host.journal()))
    require(ready, "the node starts")
    host.environment["PORT"] = ready[1]
    c.follow("tls/try")
    host.run("posthouse node drain --yes --data node")
    node.wait(60)
    c.site.destroy("n5")


def follow_with_reloads(c: OperatedCluster, procedure: str, *names: str) -> None:
    """After each step, waits for the line in the log that the page tells the reader to wait for."""

    def reloads() -> list[int]:
        return [c[name].journal().count("certificate of the cluster reloaded") for name in names]

    before = reloads()
    for _ in c.steps(procedure):
        require(poll(90, lambda before=before: all(map(operator.gt, reloads(), before)), 0.5), "the nodes reload")
        before = reloads()


@scenario(OWN_CA, "own-ca/replace-own-ca")
def replace_an_own_ca(c: OperatedCluster) -> None:
    old = c["n2"].run("cat /etc/posthouse/cluster/ca.pem")
    follow_with_reloads(c, "own-ca/replace-own-ca", *THREE)
    require(old not in c["n2"].run("cat /etc/posthouse/cluster/ca.pem"), "the old CA is gone")


@scenario(OWN_CA, "own-ca/renew-own")
def renew_a_certificate(c: OperatedCluster) -> None:
    follow_with_reloads(c, "own-ca/renew-own", "n1")


@scenario(OWN_CA, "cluster/setting")
def change_a_setting(c: OperatedCluster) -> None:
    for name in c.members:
        c[name].environment["EDITOR"] = "sed -i 1iloop_block=1"
    c.follow("cluster/setting")


@scenario(OWN_CA, "upgrades/drained")
def restart_a_drained_node(c: OperatedCluster) -> None:
    c.follow("upgrades/drained")
    require(poll(90, lambda: slots(c, "n2"), 1), "n2 gets its slots back")


@scenario(OWN_CA, "upgrades/hot", "upgrades/stop")
def hot_restart_and_stop(c: OperatedCluster) -> None:
    host = c["n2"]
    successor = c.begin("upgrades/hot", "sudo", "-u", "posthouse", "env", "-C", "/")
    require(poll(60, lambda: host.type("systemctl is-active posthoused").status, 1), "the old process exits")
    host.run(WAIT)
    c.follow("upgrades/stop")
    require(successor.wait(60) == 0, "the node exits with 0")
    c.start("n2")


@scenario(OWN_CA, "sizing/weight")
def change_a_share(c: OperatedCluster) -> None:
    c.follow("sizing/weight", PLANNED_VERSION)
    require(poll(90, lambda: slots(c, "n2") > 1900, 1), "n2 owns about half of the slots")


@scenario(OWN_CA, "own-ca/add-own")
def add_a_node(c: OperatedCluster) -> None:
    c.install("n4")
    c.follow("cluster/add" if c.layout.is_managed else "own-ca/add-own")
    c.members.append("n4")
    require(slots(c, "n4") > 700, "n4 has its slots")


@scenario(OWN_CA, "cluster/remove")
def remove_a_node(c: OperatedCluster) -> None:
    grow(c, "n4")
    c.follow("cluster/remove")
    c.members.remove("n4")
    require(poll(30, lambda: not c["n4"].processes()), "n4 has stopped")


@scenario(OWN_CA, "cluster/readmit")
def readmit_a_node(c: OperatedCluster) -> None:
    if "n4" in c.members or "n4" not in c.site.hosts:
        remove_a_node(c)
    c.follow("cluster/readmit")
    c.start("n4")
    c.members.append("n4")
    require(poll(90, lambda: slots(c, "n4"), 1), "n4 gets slots again")


@scenario(OWN_CA, "sizing/resize")
def resize(c: OperatedCluster) -> None:
    grow(c, "n4", "n5")
    c.follow("sizing/resize")
    c.lose("n4", "n5")


@scenario(OWN_CA, "runbooks/failures/down")
def node_is_down(c: OperatedCluster) -> None:
    c["n3"].crash()
    await_failover(c, "n3")
    c.follow("runbooks/failures/down")
    require(slots(c, "n3"), "n3 has its slots back")


@scenario(OWN_CA, "own-ca/disk")
def disk_is_lost(c: OperatedCluster) -> None:
    lose_disk(c, "n2")
    c.follow("runbooks/failures/rejoin" if c.layout.is_managed else "own-ca/disk")
    require(slots(c, "n2"), "n2 has its slots back")


@scenario(OWN_CA, "runbooks/disk/rebuild")
def rebuild_a_node(c: OperatedCluster) -> None:
    c.follow("runbooks/disk/rebuild")
    c.follow("runbooks/failures/rejoin" if c.layout.is_managed else "own-ca/disk")


@scenario(OWN_CA)
def restore_one_node(c: OperatedCluster) -> None:
    c["n3"].run(c.text("backup", "key"))
    c["n3"].run(c.text("manual-setups", "backup"))
    stored = c.agents("count")
    require(poll(60, lambda: c.agents("count") > stored + 10, 0.5), "jobs that the backup lacks")
    c["n3"].run("systemctl stop posthoused")
    # A real restore outlasts the failover, and the three seconds after which the others drop the node's revocation log.
    await_failover(c, "n3")
    time.sleep(5)
    c["n3"].run(c.text("manual-setups", "restore"))
    if c.layout.is_managed:
        c["n3"].run("cp -a /var/lib/posthouse.old/certificates /var/lib/posthouse")
    c["n3"].run(f"systemctl start posthoused; {WAIT}")
    c["n3"].run(c.text("backup", "after"))


@scenario(OWN_CA, "own-ca/machine")
def machine_is_replaced(c: OperatedCluster) -> None:
    c.site.destroy("n2")
    await_failover(c, "n2")
    c.install("n2", SPARE_ADDRESS)
    procedure = "runbooks/failures/rejoin" if c.layout.is_managed else "own-ca/machine"
    c.desk.run("rm -rf certs-n2")
    c.follow(procedure, {"ID": c.ask("node show n2")["node_id"]})
    require(slots(c, "n2"), "n2 has its slots back")


@scenario(OWN_CA, "own-ca/addresses")
def all_addresses_change(c: OperatedCluster) -> None:
    for name in c.members:
        c[name].run("systemctl stop posthoused")
        if not c.layout.is_managed:
            c.configure(c[name])
    for name in c.members:
        c[name].address = c[name].address.replace("10.0.", "10.1.")
        c[name].run(f"ip address flush dev eth0; ip address add {c[name].address}/8 dev eth0")
    c.site.publish_names()
    c.follow("runbooks/failures/managed-addresses" if c.layout.is_managed else "own-ca/addresses")
    c.wait()
    listed = json.dumps(c.ask("node ls"))
    require(all(f"{c[name].address}:7000" in listed for name in c.members), "the nodes know the new addresses")


@scenario(OWN_CA, "runbooks/metadata/recover", warnings={"failover", "restore"}, is_last=True, is_disaster=True)
def etcd_is_lost(c: OperatedCluster) -> None:
    # Only the jobs that have reached n3 can survive.
    replicated = c.agents("count")
    c.wait()
    c.lose("n1", "n2")
    require(poll(90, lambda: "metadata recover" in c["n3"].type("posthouse check").output, 1), "check names the fix")
    c.agents("forgive", replicated)
    c.follow("runbooks/metadata/recover")


@scenario(EMBEDDED, "runbooks/failures/accept", warnings={"failover", "restore"})
def disk_is_lost_without_failover(c: OperatedCluster) -> None:
    for name in THREE:
        c[name].run(f"sed -i '/^seeds/afailover_after = \"0s\"' {CONFIGURATION}; systemctl restart posthoused; {WAIT}")
    lose_disk(c, "n2")
    c["n2"].run("systemctl start posthoused")
    require(poll(90, lambda: "node replace" in c["n3"].type("posthouse check").output, 1), "check names the fix")
    c.follow("runbooks/failures/accept")
    for name in THREE:
        c[name].run(f"sed -i /^failover_after/d {CONFIGURATION}")


@scenario(EMBEDDED, "runbooks/metadata/move")
def move_the_metadata(c: OperatedCluster) -> None:
    for name in THREE:
        c[name].run(f"sed -i '/^metadata/s/embedded/auto/' {CONFIGURATION}")
        c.start(name)
        require(not c.problems({"metadata", "failover"}), f"{name} is back")
    c.follow("runbooks/metadata/move")
    require(c.ask("metadata show")["store"] == "etcd", "the metadata is in etcd")


@scenario(EMBEDDED, "own-ca/gone", warnings={"failover"})
def machine_is_gone(c: OperatedCluster) -> None:
    c.lose("n3")
    await_failover(c, "n3")
    c.follow("own-ca/gone")


@scenario(EMBEDDED, "sizing/fewer", is_last=True)
def fewer_replicas(c: OperatedCluster) -> None:
    c.follow("sizing/fewer", PLANNED_VERSION)
    require(c.ask("ring show")["replicas"] == 1, "each slot has one replica")


@scenario(RELEASED, "upgrades/upgrade", "runbooks/metadata/upgrade")
def rolling_upgrade(c: OperatedCluster) -> None:
    c.follow("upgrades/upgrade")
    c.follow("runbooks/metadata/upgrade")


scenario(MANAGED, "runbooks/failures/managed-addresses")(all_addresses_change)
scenario(MANAGED, "runbooks/failures/rejoin")(disk_is_lost)
scenario(MANAGED, "runbooks/failures/rejoin")(machine_is_replaced)
scenario(MANAGED, "runbooks/disk/rebuild")(rebuild_a_node)
scenario(MANAGED, "cluster/add")(add_a_node)
scenario(MANAGED, "cluster/remove")(remove_a_node)
scenario(MANAGED, "cluster/readmit")(readmit_a_node)
scenario(MANAGED)(restore_one_node)


# The agents keep their credential, which has the first CA.
@scenario(MANAGED, "tls/replace-managed-ca", warnings={"credentials"})
def replace_a_managed_ca(c: OperatedCluster) -> None:
    old = c["n2"].run("cat /var/lib/posthouse/certificates/ca.pem")
    require("worker" in c.follow("tls/replace-managed-ca"), "the command names the credential")
    require(old not in c["n2"].run("cat /var/lib/posthouse/certificates/ca.pem"), "the old CA is gone")


@scenario(MANAGED, "cluster/retire", warnings={"credentials"})
def retire_a_node(c: OperatedCluster) -> None:
    remove_a_node(c)
    c.follow("cluster/retire")


@scenario(MANAGED, "tls/evict", warnings={"credentials"}, is_last=True)
def evict_a_node(c: OperatedCluster) -> None:
    grow(c, "n5")
    c.follow("tls/evict")
    c.members.remove("n3")


@scenario(MANAGED, is_disaster=True)
def restore_the_cluster(c: OperatedCluster) -> None:
    stored = c.agents("count")
    c["n1"].run(c.text("backup", "key"))
    c["n1"].run(c.text("backup", "download"))
    for name in THREE:
        lose_disk(c, name)
    c.agents("forgive", stored)
    for name, line in zip((*THREE, "n1"), c.text("backup", "whole").splitlines(), strict=True):
        c[name].run(line)
    c["n1"].run("posthouse admin confirm")


scenario(MANAGED, "runbooks/metadata/recover", warnings={"failover", "restore"}, is_last=True, is_disaster=True)(
    etcd_is_lost
)
