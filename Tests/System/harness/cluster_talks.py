"""Applications on the published SDKs that talk through a cluster's nodes."""

import argparse
import concurrent.futures
import json
import uuid

from harness.chat import Chat
from harness.cluster import Cluster
from harness.node import Report, poll
from harness.skytale_pair import Peer
from harness.skytale_pair import converse as skytale_converse
from harness.slim_pair import Setup, converse
from harness.slim_wire import component

FAMILIES = {"1.4.1": "slim-a", "3.3.8": "slim-b"}
# The ways of an acknowledgement and of a remove differ here: the apps' own flake would be met every third time.
SETTLE_SECONDS = 0.5


def owner(c: Cluster, channel: str) -> str:
    told = c.json("n1", "ring", "owner", channel)
    return told["owner"] if told else ""


def drawn(c: Cluster, wanted: str, form: str) -> str:
    """A name of this form, with something random for `*`, that belongs to a node."""
    for _ in range(200):
        name = form.replace("*", uuid.uuid4().hex[:8])
        if owner(c, name) == wanted:
            return name
    raise RuntimeError(f"{wanted} owns none of 200 channels")


def slim_channels(c: Cluster, name: str, version: str, place: str) -> list[str]:
    """Channels of a group that stand in a node's archive."""
    hashes = "/".join(f"{component(part):016x}" for part in [*place.split("/"), "chan"])
    return [row["channel"] for row in c.json(name, "channel", "ls", "--here", f"{FAMILIES[version]}:{hashes}/") or []]


class Talks:
    """Conversations of all kinds over one cluster. Skytale's agents have `key` where the node wants one."""

    def __init__(self, r: Report, c: Cluster, a: argparse.Namespace, mode: str) -> None:
        self.r, self.c, self.a, self.mode = r, c, a, mode
        self.setups: list[Setup] = []  # of all conversations of SLIM, the failed ones, too
        self.key = self.tenant("acme")

    def tenant(self, org: str) -> str:
        made = self.c.run("n1", "tenant", "create", org, "-o", "json")
        return json.loads(made.stdout)["api_key"]

    def slim(self, what: str, version: str, scenario: str, place: tuple[str, str, str], **changes: object) -> str:
        """Returns the owner of a group's channel, when it is known."""
        first, second, third = place
        setup = Setup(
            f"http://{self.c[first].grpc}",
            (version, version),
            second_url=f"http://{self.c[second].grpc}",
            settle=SETTLE_SECONDS,
            **changes,
        )
        if scenario.startswith("grp"):
            setup.place = f"acme/g{uuid.uuid4().hex[:8]}"
            if FAMILIES[version] == "slim-a":
                name = drawn(self.c, third, "slim-a:acme/g*/chan")
                setup.place = name.removeprefix("slim-a:").removesuffix("/chan")
        self.setups.append(setup)
        outcome = converse(setup, scenario)
        self.r.check(
            f"{version} {scenario} {what}, {first} to {second}",
            outcome.passed,
            f"{outcome.seconds:.1f} s, {outcome.detail}"
            + (", second try after the apps' own flake" if outcome.repeated else ""),
        )
        return self.archived(setup.place, version) if setup.place and not changes else ""

    def slim_over(self, what: str, version: str, scenario: str, place: tuple[str, str, str]) -> None:
        """A group whose owner is the third. 3.3.8 gives its channel an id of its own choice: it may take a few."""
        owners = [self.slim(what, version, scenario, place)]
        while FAMILIES[version] == "slim-b" and place[2] not in owners and len(owners) < 12:
            owners.append(self.slim(what, version, scenario, place))
        self.r.check(f"{version} {scenario} {what}: {place[2]} was the owner", place[2] in owners, owners)

    def archived(self, group: str, version: str) -> str:
        """The group's messages stand in the archive of their owner, and nowhere else."""
        found = [(n, name) for n in self.c.nodes for name in slim_channels(self.c, n, version, group)]
        owners = [owner(self.c, name) for _, name in found]
        self.r.check(
            f"{version}: the owner has the group's archive, nobody else",
            [n for n, _ in found] == owners and len(found) == 1,
            found,
        )
        return owners[0] if owners else ""

    def holds(self, name: str, channel: str) -> bool:
        """Whether a node lists the channel as its own; followers have copies, which lists leave out."""
        listed = self.c.json(name, "channel", "ls", "--here", channel) or []
        return any(row["channel"] == channel and row["last_sequence"] > 0 for row in listed)

    def skytale(self, what: str, place: tuple[str, str, str], key_of_others: str = "") -> None:
        first, second, third = place
        one, other = self.c.nodes[first], self.c.nodes[second]

        def check(step: str, condition: object, detail: object = "") -> bool:
            return self.r.check(f"Skytale {what}, {first} to {second}: {step}", condition, detail)

        channel = drawn(self.c, third, "acme/team/c*")
        skytale_converse(
            check,
            mode=self.mode,
            grpc=one.grpc,
            http=one.http,
            key=self.key,
            channel=channel,
            extended=True,
            grpc_of_others=other.grpc,
            http_of_others=other.http,
            key_of_others=key_of_others or None,
        )
        found = [n for n in place if self.holds(n, channel)]
        check(f"{third} lists the channel as its own, nobody else", found == [third], found)


def skytale_chat(t: Talks, place: tuple[str, str, str]) -> Chat:
    first, second, third = place
    channel = drawn(t.c, third, "acme/team/c*")
    return Chat(
        *(
            Peer(
                role,
                mode="keyless",
                grpc=t.c[name].grpc,
                http=t.c[name].http,
                key=t.key,
                channel=channel,
            )
            for role, name in (("alice", first), ("bob", second))
        )
    )


def begin(t: Talks, chat: Chat, pool: concurrent.futures.Executor, talks: list[tuple], **changes: object) -> list:
    """Conversations (as `Talks.slim` wants them) beside the chat; returns when in all of them something was heard."""
    before = len(t.setups)
    started = [pool.submit(t.slim, *talk, **changes) for talk in talks]
    t.r.check(
        "all have met",
        poll(
            60,
            lambda: (
                all(chat.got)
                and len(t.setups) == before + len(talks)
                and all(setup.has_met() for setup in t.setups[before:])
            ),
        ),
    )
    return started
