#!/usr/bin/env python3
"""Three clusters with CAs of their own, in network namespaces behind delays. Globex and Initech are peers of Acme, and
not of each other. The manual's commands lead to a call; agents of all three talk in one verified channel through a
failover and partitions; revocations reach every node. Needs root.

A revocation closes streams on all nodes within 5 s, and a peer speaks only for its own agents."""

# /// rows
# [peer-clusters]
# shows = "three clusters in one channel, with failover and partitions"
# needs = ["root"]
# pages = true
# cores = 1
# seconds = 600
# full = 600
# ///

import json
import pathlib
import shutil
import ssl
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request

import grpc
from harness.far_relays import FarNode, World, run_isolated
from harness.network import Cable, Net
from harness.node import arguments, poll
from harness.package import Reader, raised
from harness.registry_client import certificates
from harness.sign_in import Watch, exchange, manual, swap_cards, type_at

TOKEN_SECONDS = 10


class Site(World):
    """One operator's cluster. The namespace of the agents routes between the sites."""

    def __init__(self, hub, org, first_cable, round_trips_ms):
        super().__init__(hub.a, hub.report)
        hub.enter_context(self)
        far = Net()
        self.callback(far.end)
        self.cables = [Cable(far, first_cable + at, delay) for at, delay in enumerate(round_trips_ms)]
        far.run("ip", "route", "add", "default", "via", self.cables[0].near_address)
        certificates(self.folder, ["relay"], tuple(cable.far_address for cable in self.cables))
        self.ca = shutil.copy(f"{self.folder}/ca.pem", f"{hub.folder}/{org}-ca.pem")
        for number, cable in enumerate(self.cables):
            self.callback(cable.end)
            words = [*self.member(number), "--set", f"token.ttl={TOKEN_SECONDS}s"]
            self.nodes.append(self.enter_context(FarNode(self.a, cable, self.folder, words)))
        assert poll(150, self.is_whole, 1), f"the nodes of {org} agree on no map"
        self.org, self.name, self.key = org, f"relay.{org}.example", self.nodes[0].create_tenant(org)

    def is_whole(self):
        rows = self.nodes[0].json("ring", "show")["nodes"] if self.is_settled() else []
        return len(rows) == 1 or rows and all(row["copies_whole"] == row["copies_wanted"] > 0 for row in rows)

    def open_agent(self, hub):
        from posthouse import BlockingAgent

        urls = ",".join(node.api_url for node in self.nodes)
        return hub.enter_context(BlockingAgent("bot", urls, self.key, data_dir=f"{self.folder}/bot", authority=self.ca))

    def call(self, method, path, body, key):
        headers = {"Authorization": f"Bearer {key}", "Content-Type": "application/json"}
        request = urllib.request.Request(
            self.nodes[0].api_url + path, json.dumps(body).encode(), headers, method=method
        )
        try:
            with urllib.request.urlopen(
                request, timeout=30, context=ssl.create_default_context(cafile=self.ca)
            ) as answer:
                return answer.status, json.load(answer)
        except urllib.error.HTTPError as error:
            return error.code, json.load(error)

    def assertion(self, peer):
        made = self.call("POST", "/v1/assertions", {"peer": peer.name, "agent": "bot"}, self.key)[1]
        return made["token"], made["tenant"]

    def states(self):
        return {peer["name"]: peer["state"] for peer in self.nodes[0].json("federation", "ls")}


class Talk:
    """Each member posts numbered messages, and reads those of the others."""

    def __init__(self, report, channels):
        self.report, self.channels, self.count = report, channels, 0
        self.readers = [Reader(channel) for channel in channels]
        self.ending = threading.Event()
        self.writer = threading.Thread(target=self.write, daemon=True)
        for thread in (*self.readers, self.writer):
            thread.start()

    def write(self):
        while not self.ending.wait(0.2):
            for who, channel in enumerate(self.channels):
                channel.post(f"{who} {self.count}".encode())
            self.count += 1

    def heard(self):
        return [
            [int(text.split()[1]) for text in reader.texts if text.startswith(f"{who} ")]
            for own, reader in enumerate(self.readers)
            for who in range(len(self.channels))
            if who != own
        ]

    def goes_on(self, what):
        wanted = self.count + 3
        went = poll(90, lambda: min(map(len, self.heard())) >= wanted, 0.3)
        self.report.check(f"all hear each other {what}", went, "" if went else list(map(len, self.heard())))

    def finish(self):
        self.ending.set()
        self.writer.join()
        whole = poll(60, lambda: all(one == list(range(self.count)) for one in self.heard()), 0.3)
        self.report.check(f"{self.count} messages of each came once and in order", whole)


def faults(report, acme, globex, talk, owner):
    talk.goes_on("at first")
    owner.kill9()
    talk.goes_on("after a failover at the channel's home")
    owner.start()
    poll(120, acme.is_whole, 1)
    for cut, other in ((acme, globex), (globex, acme)):
        for cable in cut.cables:
            cable.drop()
        healing = time.monotonic() + TOKEN_SECONDS + 1
        is_down = poll(60, lambda c=cut, o=other, h=healing: o.states()[c.name] == "down" and time.monotonic() > h, 0.5)
        report.check(f"{cut.org} is shown as down while it is cut off", is_down)
        for cable in cut.cables:
            cable.heal()
        talk.goes_on(f"after a partition of {cut.org} that outlasts the guests' tokens")
    talk.finish()


def strangers(report, acme, globex, initech, agent):
    globex.nodes[0].posthouse("federation", "export", "globex/secret", acme.name)
    error = raised(agent.call, f"globex/secret@{globex.name}")
    report.check("initech's agent has no way to globex", "is not a peer" in str(error), error)
    guest = exchange(acme, *initech.assertion(acme))[1]
    onward = acme.call("POST", "/v1/assertions", {"peer": globex.name, "agent": "bot"}, guest)
    report.check("nor one through acme", onward[0] == 403, onward)
    for words, site, (token, tenant) in [
        ("is not a peer", globex, initech.assertion(acme)),
        ("audience", globex, acme.assertion(initech)),
        ("is not trusted", acme, (initech.assertion(acme)[0], f"globex@{globex.name}")),
    ]:
        found = exchange(site, token, tenant)
        report.check(f"a replayed assertion is refused: {words}", found[0] == 401 and words in found[1], found)


def revocations(report, acme, room, orders):
    trust = grpc.ssl_channel_credentials(pathlib.Path(acme.ca).read_bytes())
    for site, words in orders:
        token = exchange(acme, *site.assertion(acme))[1]
        ways = [grpc.secure_channel(node.url.removeprefix("https://"), trust) for node in acme.nodes]
        streams = [Watch(None, token, room, way) for way in ways]
        report.check("a guest reads at each node", not any(stream.end_within(0.4) for stream in streams))
        began = time.time()
        acme.nodes[1].posthouse("federation", *words)
        answered = time.time() - began
        errors = [stream.end_within(5) for stream in streams]
        seconds = max(stream.ended_at for stream in streams) - began
        is_closed = all(errors) and "token has expired" not in str(errors)
        detail = f"{seconds:.2f} s; the command took {answered:.2f} s; {errors}"
        report.check(f"{words[0]} closes all within 5 s", is_closed and seconds < 5, detail)


def scenario(hub):
    report = hub.report
    subprocess.run(["sysctl", "-q", "net.ipv4.ip_forward=1"], check=True)
    acme, globex, initech = (
        Site(hub, "acme", 0, [80, 40, 10]),
        Site(hub, "globex", 3, [20, 30]),
        Site(hub, "initech", 5, [60]),
    )
    # Its node has only just started.
    card = initech.nodes[0].posthouse("federation", "card", initech.name, "--authority", initech.ca).stdout
    host, guest, third = (site.open_agent(hub) for site in (acme, globex, initech))
    host.skill("translate")(lambda call: f"{call.input} for {call.caller.tenant}")
    host.start()
    blocks = dict(manual("federation.md") + manual("../compatibility/manual-setups.md"))
    sides = [(globex.nodes[-1], blocks["globex"]), (acme.nodes[-1], blocks["acme"] + blocks["export"])]
    for status, said in swap_cards(sides, hub.folder):
        report.check("the manual's commands of one side", status == 0, said if status else "")
    steps = [
        (acme, "posthouse federation card > acme.card"),
        (initech, "posthouse federation add acme.card"),
        (acme, f"posthouse federation add - <<< {card}"),
    ]
    for site, commands in steps:
        done = type_at(site.nodes[-1], commands, hub.folder)
        report.check(f"{site.org}: {commands[:40]}", done.returncode == 0, done.stderr)
    found = poll(60, lambda: not raised(guest.discover, "translate", timeout=3) and guest.discover("translate"), 0.5)
    answer = guest.call(found[0].skills[0].tags["posthouse.queue"], "Morgen")
    report.check("globex finds acme's skill and calls it", answer == f"Morgen for globex@{globex.name}", answer)

    # The node that is killed has both the channel and the peers' accounts.
    owner = acme.nodes[0].json("ring", "owner", "@" + globex.name)["owner"]
    names = (f"acme/team/room{number}" for number in range(500))
    room = next(name for name in names if acme.nodes[0].json("ring", "owner", name)["owner"] == owner)
    channels = [host.create_channel(room)]
    for agent, site in ((guest, globex), (third, initech)):
        channels.append(
            agent.join_channel(f"{room}@{acme.name}", channels[0].invite_verified(f"{site.org}@{site.name}"))
        )
    seen = [(one.tenant, one.is_verified) for one in channels[2].roster()]
    report.check("three verified members", seen == [(f"{s.org}@{s.name}", True) for s in (acme, globex, initech)], seen)
    faults(report, acme, globex, Talk(report, channels), acme.nodes[int(owner[1:])])
    report.check("the peers are up again", poll(60, lambda: set(acme.states().values()) == {"up"}, 0.5))
    strangers(report, acme, globex, initech, third)
    for agent in (guest, third):
        agent.close()
    # Requests wait while slots move back after the faults, which would count as the time of a revocation.
    report.check("acme's ring has settled", poll(120, acme.is_whole, 1))
    revocations(
        report,
        acme,
        room,
        [(globex, ["revoke", f"globex/bot@{globex.name}"]), (initech, ["rm", initech.name, "--yes"])],
    )


if __name__ == "__main__":
    sys.exit(run_isolated(arguments(__doc__), "peer-clusters", scenario))
