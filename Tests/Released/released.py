#!/usr/bin/env python3
"""Opens what users stored with a released version, and compares: everything must be there.

  released.py check BIN [COMMIT]   open each archive (or one) with the programs in BIN; exit status 0: all is whole,
                                   1: something differs or an archive is missing
  released.py make BIN COMMIT      store something of everything with the programs in BIN, as archive COMMIT.tar.xz

An archive holds the data of a node alone (tenants, keys good and ended, channels, a grant, an invite, usage) and of a
cluster of three whose ring has moved; its want.json says what must be found."""

import contextlib
import hashlib
import importlib
import json
import pathlib
import random
import subprocess
import sys
import tempfile
import time
import zlib
from collections.abc import Iterator
from typing import Any

from archives import FOLDER, ROOT, Comparison, clock_offset, originals, pack, unpack

sys.path.insert(0, str(ROOT / "Tests/System"))
from harness.node import Node, bearer, dial, poll  # noqa: E402
from harness.workload import clock_ahead  # noqa: E402

CLUSTER = ("n1", "n2", "n3")
# Unoptimised nodes can need more than a minute on two busy cores.
SETTLE_SECONDS = 240
SYNCED = 2
ANSWER_SECONDS = 60

Digest = list[int | str]


class Client:
    """ChannelService by the stubs of the first release."""

    def __init__(self) -> None:
        from grpc_tools import protoc

        self.folder = tempfile.TemporaryDirectory(prefix="posthouse-released-")
        schema = "channel_56d3926.proto"
        out = self.folder.name
        words = ["protoc", f"-I{FOLDER}", f"--python_out={out}", f"--grpc_python_out={out}", schema]
        if protoc.main(words) != 0:
            sys.exit(f"{schema} does not compile")
        sys.path.insert(0, out)
        self.messages = importlib.import_module("channel_56d3926_pb2")
        self.services = importlib.import_module("channel_56d3926_pb2_grpc")

    def publish(self, node: Node, key: str, channel: str, payloads: list[bytes], producer: int) -> None:
        requests = (
            self.messages.PublishRequest(
                channel=channel,
                payload=payload,
                producer_id=producer,
                producer_sequence=number,
                durability=SYNCED,
            )
            for number, payload in enumerate(payloads, 1)
        )
        with dial(node.grpc) as connection:
            stub = self.services.ChannelServiceStub(connection)
            answers = list(stub.Publish(requests, metadata=bearer(node.token(key)), timeout=ANSWER_SECONDS))
        refused = [answer.refusal.code for answer in answers if answer.refusal.code]
        if refused or len(answers) != len(payloads):
            raise RuntimeError(f"{channel}: {len(answers)} of {len(payloads)} answered, refused: {refused[:3]}")

    def digest(self, node: Node, key: str, channel: str) -> Digest:
        """How many messages the channel has, and a hash over their sequences, producers and payloads."""
        sha, count = hashlib.sha256(), 0
        with dial(node.grpc) as connection:
            stub = self.services.ChannelServiceStub(connection)
            request = self.messages.ReadRequest(channel=channel, from_sequence=1)
            for m in stub.Read(request, metadata=bearer(node.token(key)), timeout=ANSWER_SECONDS):
                sha.update(f"{m.sequence} {m.producer_id} {m.producer_sequence} {len(m.payload)} ".encode())
                sha.update(m.payload)
                count += 1
        return [count, sha.hexdigest()]


# --- nodes -----------------------------------------------------------------------------------------


def admin(node: Node, *words: str) -> Any:  # noqa: ANN401 (JSON)
    return json.loads(node.posthouse(*words, "-o", "json").stdout)


def end(node: Node) -> None:
    if (status := node.terminate(30)) != 0:
        raise RuntimeError(f"posthoused ended with {status}: {node.log()[-500:]}")


@contextlib.contextmanager
def alone(programs: str, home: pathlib.Path, environment: dict[str, str] | None = None) -> Iterator[Node]:
    (home / "one").mkdir(exist_ok=True)
    with Node(programs, data=str(home / "one/data"), extra=["--node-name", "one"], environment=environment) as node:
        yield node
        end(node)


@contextlib.contextmanager
def cluster(programs: str, home: pathlib.Path, addresses: list[str]) -> Iterator[list[Node]]:
    """Three nodes that go by one map. The first founded the cluster; all keep the addresses they had."""
    with contextlib.ExitStack() as stack:
        nodes = []
        for name, address in zip(CLUSTER, addresses, strict=True):
            extra = ["--node-name", name, "--cluster", address, "--cert-dir", str(home / name / "certs")]
            extra += ["--zone", "z" + name[-1], "--region", "local", "--set", "cluster.profile=local"]
            extra += ["--registry", "127.0.0.1:0"]
            if name != CLUSTER[0]:
                extra += ["--seeds", addresses[0]]
            node = Node(programs, data=str(home / name / "data"), extra=extra)
            stack.callback(node.close)
            node.begin()
            nodes.append(node)
        for node in nodes:
            node.finish_start()
        settle(nodes)
        yield nodes
        for node in reversed(nodes):
            end(node)


def settle(nodes: list[Node]) -> None:
    def settled() -> bool:
        rings = [admin(node, "ring", "show", "--here") for node in nodes]
        return len({ring["revision"] for ring in rings}) == 1 and all(
            len(ring["nodes"]) == len(nodes) and not ring.get("moving") for ring in rings
        )

    if not poll(SETTLE_SECONDS, settled, 0.25):
        raise RuntimeError(f"the nodes have no map in common within {SETTLE_SECONDS} s")


# --- check -----------------------------------------------------------------------------------------


def good(node: Node, key: str) -> bool:
    return node.call("POST", "/v1/tokens", key=key)[0] // 100 == 2


def any_of(nodes: list[Node], name: str) -> Node:
    """The same node in every run, another one for other names."""
    return nodes[zlib.crc32(name.encode()) % len(nodes)]


def check_alone(client: Client, node: Node, want: dict[str, Any], seen: Comparison) -> None:
    keys, channels = want["keys"], want["channels"]
    for org, key in keys.items():
        seen.same(f"the key of {org} is good", good(node, key), True)
    for key in want["refused"]:
        seen.same("an ended key is refused", good(node, key), False)
    for name, stored in channels.items():
        seen.same(name, client.digest(node, keys[name.split("/")[0]], name), stored)
    channel, org = want["granted"]
    seen.same(f"{channel} by the grant of {org}", client.digest(node, keys[org], channel), channels[channel])
    _, usage = node.get(f"/v1/usage?from={want['usage']['from']}", keys["acme"])
    seen.same("messages metered", sum(day["messages"] for day in usage["days"]), want["usage"]["messages"])
    seen.same("channel verify", node.posthouse("channel", "verify", check=False).returncode, 0)
    client.publish(node, keys["acme"], channel, [b"after the upgrade"], 999)
    count = client.digest(node, keys["acme"], channel)[0]
    seen.same(f"{channel} goes on", count, channels[channel][0] + 1)


def check_cluster(client: Client, nodes: list[Node], want: dict[str, Any], seen: Comparison) -> None:
    key = want["key"]
    poll(SETTLE_SECONDS, lambda: all(good(node, key) for node in nodes))
    seen.same("the cluster's key is good on each node", [good(node, key) for node in nodes], [True] * len(nodes))
    for name, stored in want["channels"].items():
        seen.same(f"{name} of the cluster", client.digest(any_of(nodes, name), key, name), stored)


def check(client: Client, programs: str, archive: pathlib.Path) -> bool:
    began, seen = time.monotonic(), Comparison()
    with tempfile.TemporaryDirectory(prefix="posthouse-released-") as folder:
        home = pathlib.Path(folder)
        unpack(archive, home)
        want = json.loads((home / "want.json").read_text())
        # Usage expires after a year. The cluster keeps the real clock: under libfaketime it stalls on a busy machine.
        with alone(programs, home, clock_ahead(clock_offset(home))) as node:
            check_alone(client, node, want, seen)
        with cluster(programs, home / "cluster", want["cluster"]["addresses"]) as nodes:
            check_cluster(client, nodes, want["cluster"], seen)
    print(f"{archive.name}: {seen.right} right, {seen.wrong} wrong in {time.monotonic() - began:.0f} s")
    return seen.wrong == 0


# --- make ------------------------------------------------------------------------------------------


def make_alone(client: Client, node: Node, random_: random.Random) -> dict[str, Any]:
    keys = {org: node.create_tenant(org) for org in ("acme", "globex", "initech")}
    ended = admin(node, "key", "create", "acme", "--label", "old")
    node.posthouse("key", "revoke", ended.get("id") or ended["key_id"], "--yes")
    node.posthouse("tenant", "suspend", "initech")
    sizes = {
        "acme/team/log": [random_.randrange(10, 900) for _ in range(300)],
        "acme/team/big": [60_000] * 6,
        "globex/ops/alerts": [40] * 50,
        "acme/team/gone": [30] * 5,
    }
    for producer, (name, lengths) in enumerate(sizes.items(), 100):
        payloads = [random_.randbytes(length) for length in lengths]
        client.publish(node, keys[name.split("/")[0]], name, payloads, producer)
    node.posthouse("channel", "delete", "acme/team/gone", "--yes")
    node.posthouse("channel", "grant", "acme/team/log", "globex")
    kept = [name for name in sizes if not name.endswith("/gone")]
    since = time.strftime("%Y-01-01")
    _, usage = node.get(f"/v1/usage?from={since}", keys["acme"])
    node.call("POST", "/v1/channels", {"name": "acme/team/invited"}, keys["acme"])
    invite = {"channel": "acme/team/invited", "max_uses": 1000, "ttl": 7 * 86_400}
    status, answer = node.call("POST", "/v1/channels/invites", invite, keys["acme"])
    return {
        "refused": [ended["api_key"], keys.pop("initech")],
        "keys": keys,
        "channels": {name: client.digest(node, keys[name.split("/")[0]], name) for name in kept},
        "granted": ["acme/team/log", "globex"],
        "usage": {"from": since, "messages": sum(day["messages"] for day in usage["days"])},
        "invite_answer": [status, bool(answer)],
    }


def make_cluster(client: Client, nodes: list[Node], random_: random.Random) -> dict[str, Any]:
    key = nodes[1].create_tenant("acme")
    channels = {}
    for number in range(24):
        name = f"acme/spread/c{number}"
        payloads = [random_.randbytes(random_.randrange(10, 300)) for _ in range(20)]
        client.publish(nodes[number % len(nodes)], key, name, payloads, 7)
        channels[name] = client.digest(nodes[0], key, name)
    nodes[0].posthouse("ring", "stage", "n2", "--weight", "200")
    version = admin(nodes[0], "ring", "show")["version"]
    nodes[0].posthouse("ring", "apply", "--version", str(version))
    settle(nodes)
    return {"key": key, "channels": channels}


def certify(programs: str, home: pathlib.Path) -> None:
    """An authority and certificates that outlive the archive."""

    def tls(verb: str, *words: str) -> None:
        line = [f"{programs}/posthouse", "tls", verb, "--dir", str(home / "ca"), *words]
        subprocess.run(line, check=True, stdout=subprocess.DEVNULL)

    home.mkdir()
    tls("init", "--name", "released", "--days", "36500")
    for name in CLUSTER:
        (home / name).mkdir()
        tls("issue", "--node", name, "--out", str(home / name / "certs"), "--days", "36000")


def make(client: Client, programs: str, commit: str) -> None:
    random_ = random.Random(7)
    with tempfile.TemporaryDirectory(prefix="posthouse-released-") as folder:
        home = pathlib.Path(folder)
        want: dict[str, Any] = {"commit": commit, "made": time.strftime("%Y-%m-%d")}
        with alone(programs, home) as node:
            want |= make_alone(client, node, random_)
        certify(programs, home / "cluster")
        addresses = [f"127.0.0.1:{port}" for port in random.sample(range(20_000, 32_000), len(CLUSTER))]
        with cluster(programs, home / "cluster", addresses) as nodes:
            want["cluster"] = {"addresses": addresses, **make_cluster(client, nodes, random_)}
        (home / "want.json").write_text(json.dumps(want, indent=1))
        archive = FOLDER / f"{commit}.tar.xz"
        pack(home, archive)
    print(f"{archive}: {archive.stat().st_size} bytes")


def main() -> int:
    match sys.argv[1:]:
        case ["check", programs, *only] if len(only) < 2:
            archives = originals("tar.xz", *only)
            client = Client()
            return 0 if all([check(client, programs, archive) for archive in archives]) else 1
        case ["make", programs, commit]:
            make(Client(), programs, commit)
            return 0
    print(__doc__, file=sys.stderr)
    return 2


if __name__ == "__main__":
    sys.exit(main())
