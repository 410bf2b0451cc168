#!/usr/bin/env python3
"""The directory of agents and of their MLS key packages: skytale-sdk 0.5.2 registers agents, joins by a federation
invite, and is added to a channel by a key package that it left; a hundred takers at three nodes, with kill -9 in
between, never get the same package but for the last resort."""

# /// rows
# [agents-directory]
# shows = "skytale-sdk 0.5.2 registers agents; key packages are given out once, at three nodes, over kill -9"
# needs = ["network"]
# cores = 1
# seconds = 180
# full = 600
# http3 = true
# ///

import base64
import concurrent.futures
import json
import os
import pathlib
import random
import struct
import subprocess
import sys
import tempfile
import threading
import time
import urllib.parse
from typing import Any

from harness.api_calls import EVERYONE, Places
from harness.cluster import EMBEDDED, Cluster
from harness.cluster_node import ClusterNode
from harness.node import ROOT, Node, Report, _die_with_parent, arguments, base64_text, poll

VERSION = "0.5.2"
CHANNEL = "acme/team/directory"
BOB = "did:web:bob.example.com"

# An agent of that version in a process of its own: calls methods of the SDK by lines of JSON. Its native client gets no
# API key (the published wheels panic when they get one), so the node lets streams in without one.
AGENT = """
import base64, json, os, sys
from skytale_sdk import SkytaleChannelManager
from skytale_sdk._api import SkytaleAPI
relay, api, key, identity, folder = sys.argv[1:]
manager = SkytaleChannelManager(identity=identity, endpoint=relay, data_dir=folder)
manager._api = SkytaleAPI(api, key)
def plain(value):
    return {"base64": base64.b64encode(bytes(value)).decode()} if isinstance(value, bytes) else value
for line in sys.stdin:
    target, method, words = json.loads(line)
    words = {k: base64.b64decode(v["base64"]) if isinstance(v, dict) and "base64" in v else v for k, v in words.items()}
    try:
        answer = [getattr(manager._api if target == "api" else manager, method)(**words), None]
    except BaseException as error:
        answer = [None, f"{type(error).__name__}: {error}"]
    print(json.dumps([plain(answer[0]), answer[1]]), flush=True)
os._exit(0)
"""


def sdk() -> str:
    """The folder with that version, beside the other one of `.venv`; downloaded when it is not there."""
    folder = ROOT / ".venv" / f"skytale-sdk-{VERSION}"
    if not folder.exists():
        made = tempfile.mkdtemp(dir=ROOT / ".venv")
        command = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-deps"]
        subprocess.run([*command, "--target", made, f"skytale-sdk=={VERSION}"], check=True, timeout=120)
        pathlib.Path(made).rename(folder)
    return str(folder)


class Agent:
    def __init__(self, node: Node, key: str, identity: str) -> None:
        place = os.path.join(node.home, identity.rpartition(":")[2])
        words = [f"http://{node.grpc}", f"http://{node.http}", key, identity, place]
        self.process = subprocess.Popen(
            [sys.executable, "-c", AGENT, *words],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            env={**os.environ, "PYTHONPATH": sdk()},
            preexec_fn=_die_with_parent,  # noqa: PLW1509 (no threads that hold locks here)
        )

    def ask(self, target: str, method: str, **words: object) -> tuple[Any, str | None]:
        assert self.process.stdin and self.process.stdout
        self.process.stdin.write(json.dumps([target, method, words]) + "\n")
        self.process.stdin.flush()
        answer, error = json.loads(self.process.stdout.readline() or '[null, "the agent is gone"]')
        return answer, error

    def call(self, method: str, **words: object) -> Any:  # noqa: ANN401 (JSON)
        answer, error = self.ask("manager", method, **words)
        if error:
            raise RuntimeError(f"{method}: {error}")
        return answer

    def close(self) -> None:
        self.process.kill()
        self.process.wait(10)


def path_of(did: str, rest: str = "") -> str:
    return "/v1/agents/" + urllib.parse.quote(did, safe="") + rest


# --- skytale-sdk ---------------------------------------------------------------------------------


def registry(r: Report, agent: Agent, node: Node, key: str) -> None:
    """Every call of the SDK on agents, with its hidden key."""
    made, error = agent.ask(
        "api",
        "register_agent",
        did="did:key:z6MkExample",
        display_name="Scout",
        capabilities=["search", "sum up"],
        endpoint="https://scout.example.com/a2a",
        metadata={"team": "röd", "size": 3, "nested": {"a": [1, None, True]}},
    )
    r.check("skytale-sdk 0.5.2 registers an agent", not error and made["did"] == "did:key:z6MkExample", error or "")
    got = agent.ask("api", "get_agent", did="did:key:z6MkExample")[0]
    r.check("and gets it back as it was", got == made and got["metadata"]["nested"] == {"a": [1, None, True]}, got)
    agent.call("register_agent", capabilities=["search"])
    found = [a["did"] for a in agent.call("search_agents", capability="search")]
    r.check("finds it by a capability, its own beside it", found == ["did:key:z6MkExample", BOB], found)
    found = agent.ask("api", "search_agents", capability="sum up")[0]["agents"]
    r.check("with a blank in it", [a["did"] for a in found] == ["did:key:z6MkExample"], found)
    found = agent.ask("api", "search_agents", did=BOB, limit=1)[0]["agents"]
    r.check("and by DID", [a["did"] for a in found] == [BOB], found)
    page = agent.ask("api", "search_agents", limit=1, offset=1)[0]["agents"]
    r.check("page by page", [a["did"] for a in page] == [BOB], page)
    changed = agent.ask("api", "update_agent", did="did:key:z6MkExample", capabilities=["talk"])[0]
    r.check("changes a part of it", changed["capabilities"] == ["talk"] and changed["display_name"] == "Scout", changed)
    same = agent.ask("api", "update_agent", did="did:key:z6MkExample")[0]
    r.check("or nothing", same == changed, same)
    ended = agent.ask("api", "deregister_agent", did="did:key:z6MkExample")[0]
    r.check("ends it", ended["status"] == "deactivated", ended)
    error = agent.ask("api", "get_agent", did="did:key:z6MkExample")[1]
    r.check("and is told that it is gone", error and error.startswith("ChannelError") and "DID" in error, error)
    r.check("curl sees the same", node.get("/v1/agents", key)[1]["total"] == 1)


def conversation(r: Report, node: Node, key: str, alice: Agent, bob: Agent) -> None:
    """Bob leaves key packages; Alice adds him with one, and he joins when he has the welcome."""
    packages = [bob.call("key_package")["base64"] for _ in range(3)]
    status, answer = node.call("POST", path_of(BOB, "/key-packages"), {"key_packages": packages}, key)
    r.check("key packages of the SDK are taken, with the DID as it writes it", status == 201, answer)
    alice.call("create", channel_name=CHANNEL)
    status, taken = node.call("POST", path_of(BOB, "/key-packages/take"), None, key)
    left = taken["key_packages"]
    r.check("one is given out", taken["key_package"] in packages and left["available"] == 2, left)
    r.check("and says that few are left", left["available"] < left["low_water"])
    welcome = alice.call("add_member", channel_name=CHANNEL, key_package={"base64": taken["key_package"]})
    bob.call("join", channel_name=CHANNEL, welcome=welcome)
    alice.call("send", channel_name=CHANNEL, message="found you in the directory")
    heard = bob.call("receive", channel_name=CHANNEL, timeout=10)
    r.check("an agent added with it reads the channel", heard == ["found you in the directory"], heard)


def federation(r: Report, node: Node, key: str, alice: Agent, carol: Agent) -> None:
    body = {"channel": CHANNEL, "federation": True}
    status, invite = node.call("POST", "/v1/channels/invites", body, key)
    r.check("a federation invite", status == 201 and invite["token"].startswith("skt_fed_"), status)
    words = {"channel_name": CHANNEL, "federation_token": invite["token"], "timeout": 30}
    error = carol.ask("manager", "join_federation", **words)[1]
    r.check("lets skytale-sdk 0.5.2 join by join_federation", error is None, error or "")
    alice.call("send", channel_name=CHANNEL, message="welcome, guest")
    heard = carol.call("receive", channel_name=CHANNEL, timeout=10)
    r.check("and read", heard == ["welcome, guest"], heard)
    status, _ = node.call("POST", "/v1/channels/invites", body | {"tenant": "No Name"}, key)
    r.check("for a tenant with a name only", status == 400, status)


def published(r: Report, programs: str, keep: bool) -> None:
    config = "allow_redacted = true\n"
    with Node(programs, auth="open", config=config, keep=keep) as node:
        key = node.create_tenant("acme")
        agents = [Agent(node, key, name) for name in ("alice", BOB, "carol")]
        try:
            registry(r, agents[1], node, key)
            conversation(r, node, key, agents[0], agents[1])
            federation(r, node, key, agents[0], agents[2])
        finally:
            for agent in agents:
                agent.close()


# --- takers --------------------------------------------------------------------------------------


def key_package(identity: str, number: int) -> str:
    """What a relay reads of a key package is right in it; keys and signatures are only bytes."""

    def vector(data: bytes) -> bytes:
        return (bytes([len(data)]) if len(data) < 64 else struct.pack(">H", 0x4000 | len(data))) + data

    keys = b"".join(vector(struct.pack(">Q", number) + bytes([fill]) * 24) for fill in (1, 2, 3))
    now = int(time.time())
    leaf = b"\0\1" + vector(identity.encode()) + b"\2\0\1\4\0\1\0\2\0\0\2\0\1\1"
    leaf += struct.pack(">QQ", now - 3600, now + 84 * 86400) + b"\0" + vector(bytes(64))
    return base64_text(b"\0\1\0\5\0\1\0\1" + keys + leaf + b"\0" + vector(bytes([7]) * 64))


def upload(member: ClusterNode, key: str, did: str, numbers: range, last: int = 0) -> tuple[int, Any]:
    body: dict[str, object] = {"key_packages": [key_package(did, n) for n in numbers]}
    if last:
        body["last_resort"] = key_package(did, last)
    return member.call("POST", path_of(did, "/key-packages"), body, key)


def take(member: ClusterNode, key: str, did: str, tenant: str = "") -> tuple[int, Any]:
    body = {"tenant": tenant} if tenant else None
    try:
        return member.call("POST", path_of(did, "/key-packages/take"), body, key)
    except OSError as error:  # a node that was killed
        return 0, str(error)


def number_of(answer: dict[str, str]) -> int:
    return int.from_bytes(base64.b64decode(answer["key_package"])[9:17], "big")


def crowd(r: Report, nodes: list[ClusterNode], key: str, other: str, org: str) -> None:
    """A hundred at once for ten packages, at all nodes."""
    did = "did:web:crowd"
    nodes[0].call("POST", "/v1/agents", {"did": did}, key)
    status, answer = upload(nodes[1], key, did, range(1, 11), last=99)
    r.check("ten key packages and a last resort", status == 201 and answer["stored"] == 11, answer)
    with concurrent.futures.ThreadPoolExecutor(20) as pool:
        answers = list(pool.map(lambda n: take(nodes[n % 3], key, did), range(100)))
    r.check("a hundred takers are all served", {status for status, _ in answers} == {200}, answers[-1])
    normal = sorted(number_of(a) for _, a in answers if not a["last_resort"])
    r.check("ten get ten different ones", normal == list(range(1, 11)), normal)
    rest = {number_of(a) for _, a in answers if a["last_resort"]}
    r.check("the others the last resort", rest == {99}, rest)
    status, answer = take(nodes[2], other, did, org)
    r.check("another tenant gets nothing of an agent that is not public", status == 404, answer)
    nodes[2].call("PUT", path_of(did), {"public": True}, key)
    status, answer = take(nodes[2], other, did, org)
    r.check("and one of an agent that is", status == 200 and "key_packages" not in answer, answer)


def killed(r: Report, c: Cluster, nodes: list[ClusterNode], key: str, home: str, rounds: int) -> None:
    """The tenant's node is killed again and again while packages are taken."""
    did = "did:web:killed"
    count = 60 * rounds
    nodes[0].call("POST", "/v1/agents", {"did": did}, key)
    upload(nodes[0], key, did, range(1, count + 1))
    taken: list[int] = []
    over = threading.Event()
    before = 0

    def taker(place: int) -> None:
        while not over.is_set():
            # Each round has a share, or a failover during a slow start would leave no package for the next.
            if not poll(1, lambda: len(taken) < before + 48):
                continue
            status, answer = take(nodes[place], key, did)
            if status == 200:
                taken.append(number_of(answer))
            time.sleep(0.05 if status == 200 else 0.2)

    threads = [threading.Thread(target=taker, args=(i % 3,), daemon=True) for i in range(4)]
    for thread in threads:
        thread.start()
    choose = random.Random(1)
    for _ in range(rounds):
        before = len(taken)
        r.check("packages are taken", poll(20, lambda: len(taken) >= before + 5), len(taken))  # noqa: B023
        time.sleep(choose.random() / 5)
        c[home].kill9()
        c[home].start()
    before = len(taken)
    r.check("and goes on", poll(20, lambda: len(taken) >= before + 5), len(taken))
    over.set()
    for thread in threads:
        thread.join(30)
    r.check("nobody got what another one has", len(set(taken)) == len(taken), f"{len(taken)} taken")
    left = nodes[0].get(path_of(did, "/key-packages"), key)[1]["available"]
    r.check("and what is left was given to nobody", left <= count - len(taken), left)
    r.number(f"{len(taken)} packages taken over {rounds} kills, {count - len(taken) - left} lost with their answers")


def cluster(r: Report, a: Any, rounds: int) -> None:  # noqa: ANN401 (options)
    with Cluster(a, r, EMBEDDED) as c:
        nodes, places = [c[name] for name in EVERYONE], Places(c)
        org, guest = places.org("n3", "acme"), places.org("n2", "guest")
        key, other = (nodes[0].json("tenant", "create", one)["api_key"] for one in (org, guest))
        crowd(r, nodes, key, other, org)
        killed(r, c, nodes, key, "n3", rounds)


def main() -> int:
    a = arguments(__doc__)
    r = Report("agents-directory")
    try:
        sdk()
    except (subprocess.SubprocessError, OSError) as error:
        return r.absent(f"skytale-sdk {VERSION}: {error}")
    published(r, a.bin, a.keep)
    cluster(r, a, 10 if a.counts == "proof" else 2)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
