#!/usr/bin/env python3
"""A user's call passes through three organisations on three clusters, over TLS, and parks at the last. All workers
are killed, the user presses Stop, and the workers start again. No relay stores the user's name."""

# /// rows
# [climbing-stop]
# shows = "Stop reaches three clusters within 5 s; no disk has the user"
# tier = "ci"
# seconds = 300
# ///

import dataclasses
import itertools
import json
import os
import pathlib
import sys
import uuid
from typing import Any

from harness.assistant import KIT, START, Program
from harness.cluster_node import ClusterNode
from harness.credentials import Root
from harness.node import Report
from harness.package import code_of, use_package
from harness.tls_peers import Peers, card, holders, tls_node

USER = f"user-{uuid.uuid4().hex}"
APPROVER = f"approver-{uuid.uuid4().hex}"
# A skill's description is no secret of the relays. A store that compresses would not have this one in one piece.
PUBLIC = f"public-{uuid.uuid4().hex} " * 4 + "end"
STOP_SECONDS = 5


@dataclasses.dataclass
class Organisation:
    cluster: str
    node: ClusterNode
    tenant: str
    skill: str
    root: Root = dataclasses.field(init=False)

    def credential(self, agent: str, *options: str) -> str:
        return self.root.create(agent, "--ca", self.node.authority, *options)

    def open_calls(self) -> int:
        """Counts the last turns too."""
        shown = self.node.json("queue", "show", f"{self.tenant}/{self.skill}")
        return shown["waiting"] + shown["running"] + shown["asking"]


def connect(p: Peers) -> list[Organisation]:
    """Each organisation may call the next one. The first and the last cluster are no peers."""
    far = p.enter_context(tls_node(p.a.bin, p.folder(), p.a.keep))
    p.host.posthouse("federation", "add", card("far", [far]))
    far.posthouse("federation", "add", p.cards["host"])
    far.create_tenant("initech")
    chain = [
        Organisation("away", p.away, "globex", "ticket"),
        Organisation("host", p.host, "acme", "refund"),
        Organisation("far", far, "initech", "pay"),
    ]
    for one in chain:
        one.root = Root(p.a.bin, p.home, one.node.admin, one.node.url, one.tenant)
    for caller, callee in itertools.pairwise(chain):
        admission = [f"{caller.tenant}@{caller.cluster}/worker", "--fingerprint", caller.root.fingerprint]
        callee.node.posthouse("policy", "admit", *admission, "--skill", callee.skill, "--root", str(callee.root.file))
        trust = [f"{callee.tenant}@{callee.cluster}", callee.root.fingerprint]
        caller.node.posthouse("policy", "trust", *trust, "--root", str(caller.root.file))
    return chain


def check_stop(p: Peers, chain: list[Organisation]) -> None:
    from posthouse import BlockingAgent

    journal = pathlib.Path(p.folder(), "journal")
    journal.touch()
    credentials = [one.credential("worker", f"--serve={one.skill}") for one in chain]
    children = [f"{one.tenant}/{one.skill}@{one.cluster}" for one in chain[1:]] + [""]

    def start_workers() -> list[Program]:
        command = [sys.executable, "-P", KIT / "chain_worker.py", journal]
        workers = [
            Program(p, [*command, one.skill, PUBLIC, child], {"CREDENTIAL": credential})
            for one, child, credential in zip(chain, children, credentials, strict=True)
        ]
        return [worker.serving() for worker in workers]

    def effects(order: str) -> list[Any]:
        return sorted(line[:3] for line in map(json.loads, journal.read_text().split("\n")[:-1]) if line[3] == order)

    def everywhere(*names: str) -> list[Any]:
        return sorted([one.skill, name, USER] for one in chain for name in names)

    workers = start_workers()
    site = p.enter_context(BlockingAgent(credential=chain[0].credential("site")))
    stopped, approved = (site.submit("ticket", order, key=order, user=USER) for order in ("stopped", "approved"))
    questions = [job.question(START) for job in (stopped, approved)]
    texts = [question and question.text for question in questions]
    if not p.check("the questions climb to the user", texts == ["Pay stopped?", "Pay approved?"], texts):
        print(stopped.status(), *(worker.log() for worker in workers), sep="\n")
        return
    approved.answer(questions[1], True, user=APPROVER)
    p.check("an approval reaches the last organisation", approved.result(START) == "paid")
    wanted = sorted([*everywhere("reserved"), ["pay", f"paid for {APPROVER}", USER]])
    p.check("each has the user, and no hook has run", effects("approved") == wanted, effects("approved"))

    for worker in workers:
        worker.kill()
    stopped.cancel()
    status = stopped.status()
    p.check("the status says that Stop is pending", (status.state, status.last_turn) == ("cancelled", "pending"))
    p.check("each queue has an open call", [one.open_calls() for one in chain] == [1, 1, 1])
    start_workers()
    p.within(
        STOP_SECONDS,
        f"within {STOP_SECONDS} s no descendant is open, and each hook has run",
        lambda: effects("stopped") == everywhere("reserved", "cancelled") and not any(x.open_calls() for x in chain),
    )
    p.check("the status says so", stopped.status().last_turn == "done", stopped.status())
    p.check("a late approval is refused", code_of(stopped.answer, questions[0], True) == "question_closed")
    p.check("the user's jobs are listed", len(site.jobs("ticket", user=USER)) == 2)
    site.close()


def check_disks(p: Peers, nodes: list[ClusterNode]) -> None:
    def search(when: str) -> None:
        p.check(f"{when}, no disk or log has a user's name", not holders(nodes, USER) + holders(nodes, APPROVER))
        p.check("the same search finds a description on every disk", len(holders(nodes, PUBLIC)) == len(nodes))

    for node in nodes:
        node.kill9()
    search("after kill -9")
    # A clean stop moves the entries from the write-ahead log into the store's files.
    for node in nodes:
        node.start().stop()
    search("after a clean stop")
    for node in nodes:
        files = [file for file in pathlib.Path(node.data).rglob("*") if file.suffix in (".sst", ".run")]
        p.check("the store's files are not compressed", any(PUBLIC.encode() in file.read_bytes() for file in files))


def main() -> int:
    a = use_package(__doc__)
    report = Report("climbing-stop")
    with Peers() as peers:
        peers.open(a, report, is_cluster=False)
        peers.worker.kill()
        os.environ["XDG_CONFIG_HOME"] = os.environ["XDG_STATE_HOME"] = peers.folder()
        chain = connect(peers)
        check_stop(peers, chain)
        check_disks(peers, [one.node for one in chain])
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
