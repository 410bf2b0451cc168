#!/usr/bin/env python3
"""Calls, verified channels, issuers and peers that a released version stored still work, and its interfaces exist.

  calls.py check BIN [COMMIT]   open each archive and compare each interface (or those of one release) with the
                                programs in BIN and this checkout's packages; exit status 0: all is there,
                                1: something differs or an archive is missing
  calls.py make BIN COMMIT      write COMMIT.calls.txz and COMMIT.calls.json

An archive holds two peer clusters with a stored result, a waiting call, a dead letter, a verified channel, an issuer's
rule, a bound key, an export and a revoked guest. An interface lists `Agent` and `BlockingAgent`, the names in the C
header, and the exports of the Node.js package."""

from __future__ import annotations

import asyncio
import json
import os
import pathlib
import random
import re
import subprocess
import sys
import tempfile
from collections.abc import Awaitable
from typing import Any

from agents import ANSWER_SECONDS, CHANNEL, Interface, check_interface, offered, use_build
from archives import FOLDER, ROOT, Comparison, check_archives, originals, pack, run_unpacked

sys.path.insert(0, str(ROOT / "Tests/System"))
from harness.issuer import AUDIENCE, Issuer  # noqa: E402
from harness.lazy_package import posthouse  # noqa: E402
from harness.node import Node  # noqa: E402

MODULES = ("posthouse.agent", "posthouse.blocking", "posthouse.integrations.anycast")
EXPORTED_SKILL = "acme/shout@one.example"


class Peer(Node):
    """A cluster of one node in an archive's folder. Its ports are fixed, because peers and credentials name them."""

    def __init__(self, programs: str, folder: pathlib.Path, name: str, http_port: int, grpc_port: int) -> None:
        super().__init__(programs, data=str(folder / name), extra=["--node-name", name, "--registry", "127.0.0.1:0"])
        self.folder = folder
        self.ports = {"--http": http_port, "--grpc": grpc_port}
        self.url = f"http://127.0.0.1:{http_port}"

    def command(self) -> list[str]:
        words = super().command()
        for flag, port in self.ports.items():
            words[words.index(flag) + 1] = f"127.0.0.1:{port}"
        return words

    def close(self) -> None:
        if self.process:
            self.process.terminate()
            self.process.wait()
        super().close()

    def run(self, *words: str) -> str:
        command = [str(self.programs / "posthouse"), *words, "--admin-socket", self.admin]
        return subprocess.check_output(command, stdin=subprocess.DEVNULL, text=True)

    def agent(self, name: str, credential: str | posthouse.IssuerToken) -> posthouse.Agent:
        return posthouse.Agent(name, self.url, credential, data_dir=self.folder / "agents" / name)


async def outcome(call: Awaitable[object]) -> object:
    try:
        return await call
    except posthouse.SkytaleError as error:
        return f"error {error.code}"


def interface() -> Interface:
    found = {name: signature for module in MODULES for name, signature in offered(module)}
    header = re.sub(r"/\*.*?\*/|//[^\n]*", "", (ROOT / "include/posthouse.h").read_text(), flags=re.S)
    found |= {f"C {name}": [] for name in re.findall(r"\b(?:posthouse|POSTHOUSE)_\w+", header)}
    exports = re.findall(r"export (?:type )?\{(.*?)\}", (ROOT / "nodejs/src/index.ts").read_text(), flags=re.S)
    return found | {f"Node.js {name}": [] for name in re.findall(r"\w+", " ".join(exports))}


# --- check -----------------------------------------------------------------------------------------


async def check_access(one: Peer, two: Peer, want: dict[str, Any], seen: Comparison) -> None:
    for name, credential in (("bound", want["bound"]), ("job", posthouse.IssuerToken("acme", f"{one.folder}/token"))):
        async with one.agent(name, credential) as agent:
            found = await outcome(agent.call("acme/shout", "a", timeout=ANSWER_SECONDS))
            seen.same(f"a call of the agent {name}", found, "A")
    for name, is_admitted in (("guest", True), ("revoked", False)):
        async with two.agent(name, want["globex"]) as guest:
            found = await outcome(guest.call(EXPORTED_SKILL, "a", timeout=ANSWER_SECONDS))
            seen.same(f"the peer's agent {name} may call", found == "A", is_admitted)


async def check_stored(one: Peer, two: Peer, want: dict[str, Any], seen: Comparison) -> None:
    ran = []
    async with one.agent("caller", want["acme"]) as caller, one.agent("worker", want["acme"]) as worker:

        @worker.skill("shout", attempts=1)
        async def shout(call: posthouse.Call) -> str:
            ran.append(call.input)
            return call.input.upper()

        await worker.start()
        one.run("queue", "retry", "acme/shout")
        seen.same("the skill's fingerprint", worker.fingerprints["acme/shout"], want["fingerprint"])
        for key in ("done", "waiting", "poison"):
            found = await outcome(caller.call("shout", key, key=key, timeout=ANSWER_SECONDS))
            seen.same(f"the call {key}", found, key.upper())
        seen.same("the calls that ran", sorted(ran), ["poison", "waiting"])
        ours = await caller.open_channel(CHANNEL, ANSWER_SECONDS)
        theirs = await worker.open_channel(CHANNEL, ANSWER_SECONDS)
        seen.same("the unread message", await theirs.receive(ANSWER_SECONDS), b"unread")
        seen.same("verified members", [member.is_verified for member in await ours.roster()], [True, True])
        await check_access(one, two, want, seen)


def check_unpacked(programs: str, home: pathlib.Path, seen: Comparison) -> None:
    want = json.loads((home / "want.json").read_text())
    ports = want["ports"]
    with Peer(programs, home, "one", *ports[:2]) as one, Peer(programs, home, "two", *ports[2:]) as two:
        asyncio.run(check_stored(one, two, want, seen))


def check(programs: str, only: str = "") -> int:
    archives = originals("calls.txz", only)
    files = originals("calls.json", only)
    use_build(programs)
    new = interface()
    results = check_archives(__file__, programs, archives)
    results += [check_interface(new, file) for file in files]
    print(f"calls: {sum(results)} of {len(results)} archives and interfaces are right")
    return 0 if all(results) else 1


# --- make ------------------------------------------------------------------------------------------


def make_access(one: Peer, two: Peer) -> dict[str, Any]:
    """Creates tenants, an issuer's rule and the peering. Returns the API keys."""
    home = one.folder
    keys = {"acme": one.create_tenant("acme"), "globex": two.create_tenant("globex")}
    keys["bound"] = json.loads(one.run("key", "create", "acme", "--agent", "bound", "-o", "json"))["api_key"]
    with Issuer() as issuer:
        (home / "jwks.json").write_text(json.dumps(issuer.jwks()))
        (home / "token").write_text(issuer.token("job", seconds=3600))
        rule = ["--jwks", f"{home}/jwks.json", "--audience", AUDIENCE, "--claim", "sub=job"]
        one.run("issuer", "add", "acme", issuer.url, *rule)
    for cluster, name in ((one, "one.example"), (two, "two.example")):
        (home / name).write_text(cluster.run("federation", "card", name, "--url", cluster.url))
    one.run("federation", "add", f"{home}/two.example")
    two.run("federation", "add", f"{home}/one.example")
    one.run("federation", "export", "acme/shout", "two.example")
    return keys


async def make_calls(one: Peer, two: Peer, keys: dict[str, Any]) -> str:
    """Returns the skill's fingerprint."""
    async with one.agent("caller", keys["acme"]) as caller:
        async with one.agent("worker", keys["acme"]) as worker, two.agent("revoked", keys["globex"]) as guest:

            @worker.skill("shout", attempts=1)
            async def shout(call: posthouse.Call) -> str:
                if call.input == "poison":
                    raise posthouse.Retry()
                return call.input.upper()

            await worker.start()
            fingerprint = worker.fingerprints["acme/shout"]
            found = [await outcome(caller.call("shout", key, key=key)) for key in ("done", "poison")]
            found.append(await guest.call(EXPORTED_SKILL, "once"))
            if found != ["DONE", "error dead_letter", "ONCE"]:
                raise RuntimeError(f"the calls to store have ended with {found}")
            channel = await caller.create_channel(CHANNEL)
            await worker.join_channel(CHANNEL, await channel.invite_verified())
        await channel.send(b"unread")
        await caller.submit("shout", "waiting", key="waiting")
    one.run("federation", "revoke", "globex/revoked@two.example")
    return fingerprint


def make(programs: str, commit: str) -> int:
    use_build(programs)
    archive = FOLDER / f"{commit}.calls.txz"
    file = FOLDER / f"{commit}.calls.json"
    # Below the kernel's range for outgoing connections.
    ports = random.sample(range(20_000, 32_000), 4)
    with tempfile.TemporaryDirectory(prefix="ph-") as folder:
        home = pathlib.Path(folder)
        with Peer(programs, home, "one", *ports[:2]) as one, Peer(programs, home, "two", *ports[2:]) as two:
            want = make_access(one, two)
            want["fingerprint"] = asyncio.run(make_calls(one, two, want))
        (home / "want.json").write_text(json.dumps(want | {"ports": ports}))
        pack(home, archive)
    # A line for each name.
    file.write_text(json.dumps(interface(), sort_keys=True).replace('], "', '],\n"') + "\n")
    print(archive, file, sep="\n")
    return 0


def main() -> int:
    match sys.argv[1:]:
        case ["check", programs, *only] if len(only) < 2:
            return check(os.path.abspath(programs), *only)
        case ["unpacked", programs, folder]:
            return run_unpacked(check_unpacked, programs, folder)
        case ["make", programs, commit]:
            return make(os.path.abspath(programs), commit)
    print(__doc__, file=sys.stderr)
    return 2


if __name__ == "__main__":
    sys.exit(main())
