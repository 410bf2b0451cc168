#!/usr/bin/env python3
"""With a recovery key, no backup has a secret in the clear. cluster_backup.py restores a whole cluster with one.

--only versions  tests nodes and the command of version 0.4.0 instead"""

# /// rows
# [backup-key]
# shows = "a recovery key keeps every secret out of every backup"
# seconds = 900
# [backup-key-versions]
# shows = "a recovery key beside nodes and commands of 0.4.0"
# args = "--only versions"
# area = "upgrades"
# needs = ["release 0.4.0"]
# seconds = 3600
# ///

import argparse
import base64
import json
import os
import pathlib
import subprocess
import sys

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from harness.cluster import EMBEDDED, Cluster
from harness.history import released
from harness.node import Node, Publisher, Report, arguments, poll, read_channel

CHANNEL = "acme/ops/saved"
HEADER_BYTES = len(b"posthouse encrypted 1\n") + 64
SEALED_CHUNK_BYTES = (1 << 20) + 16


def run(programs: object, *words: object) -> subprocess.CompletedProcess[str]:
    return subprocess.run([f"{programs}/posthouse", *map(str, words)], capture_output=True, text=True, timeout=120)


def decrypt(folder: pathlib.Path, name: str, key_file: pathlib.Path) -> bytes:
    """Reads a file as the comment of FileCipher.swift describes it, with another library than the product's code."""
    text = key_file.read_text().strip().removeprefix("phrecovery1_").upper()
    key = X25519PrivateKey.from_private_bytes(base64.b32decode(text + "=" * (-len(text) % 8))[:32])
    data = (folder / name).read_bytes()
    header = data[:HEADER_BYTES]
    shared = key.exchange(X25519PublicKey.from_public_bytes(header[-32:]))
    cipher = ChaCha20Poly1305(HKDF(SHA256(), 32, header, name.encode()).derive(shared))
    return b"".join(
        cipher.decrypt(bytes(4) + index.to_bytes(8, "little"), data[at : at + SEALED_CHUNK_BYTES], None)
        for index, at in enumerate(range(HEADER_BYTES, len(data), SEALED_CHUNK_BYTES))
    )


def signing_secret(node: Node) -> bytes:
    return json.loads(pathlib.Path(node.data, "signing-keys.json").read_text())["current"]["secret"].encode()


def found_in(folder: pathlib.Path, markers: dict[str, bytes]) -> set[str]:
    files = [path.read_bytes() for path in folder.rglob("*") if path.is_file()]
    return {name for name, marker in markers.items() if any(marker in data for data in files)}


def alone(a: argparse.Namespace, r: Report) -> None:
    with Node(a.bin) as node:
        home = pathlib.Path(node.home)
        api_key = node.create_tenant("acme")
        payloads = [os.urandom(10_000) for _ in range(300)]
        publisher = Publisher(node.grpc, node.token(api_key))
        for payload in payloads:
            publisher.publish(CHANNEL, payload)
        publisher.finish()
        markers = {"signing key": signing_secret(node), "message": payloads[7][:32], "database": b"rocksdb"}

        def restore(backup: str, *options: object) -> None:
            restored = Node(a.bin)
            done = run(a.bin, "backup", "restore", "--from", home / backup, "--data", restored.data, *options)
            r.check(f"{backup} is restored", done.returncode == 0, done.stderr)
            with restored:
                count = len(list(read_channel(restored.grpc, restored.token(api_key), CHANNEL)))
                r.check("with every message", count == len(payloads), count)
                again = json.loads(restored.posthouse("backup", "create", f"{restored.home}/b", "-o", "json").stdout)
                r.check("and the recovery key of its time", again["recovery_key"] == keys[backup], again)

        def back_up(name: str, *command: str, offline: bool = False) -> str:
            done = node.posthouse(*command, str(home / name), "-o", "json", offline=offline)
            keys[name] = json.loads(done.stdout)["recovery_key"]
            return done.stderr

        def create_key(name: str, *options: str) -> subprocess.CompletedProcess[str]:
            return node.posthouse("backup", "create-key", str(home / name), *options, "-o", "name", check=False)

        keys: dict[str, str | None] = {}
        r.check("a clear backup warns", "can sign admin tokens" in back_up("clear", "backup", "create"))
        r.check("and has the markers", found_in(home / "clear", markers) == set(markers))
        first = create_key("first.key").stdout.strip()
        r.check("the key's file is private", (home / "first.key").stat().st_mode & 0o077 == 0)
        r.check("the command can be repeated", first and create_key("first.key").stdout.strip() == first)
        r.check(
            "another key is refused", create_key("second.key").returncode == 6 and not (home / "second.key").exists()
        )
        r.check("a key does not replace itself", create_key("first.key", "--replace").returncode == 6)
        token = json.loads(node.posthouse("admin", "token", "--read-only", "-o", "json").stdout)["token"]
        words = ["backup", "create-key", home / "second.key", "--replace", "--admin-token", token]
        done = run(a.bin, *words, "--address", node.grpc)
        r.check("nor does a read-only token replace it", done.returncode and "read-only" in done.stderr, done)
        back_up("one", "backup", "create")
        back_up("whole", "cluster", "backup")
        r.check("no checkpoint stays", poll(30, lambda: not list(pathlib.Path(node.data).glob(".snapshot-*"))))
        node.kill9()
        back_up("stopped", "backup", "create", offline=True)
        node.start()
        for name in ("one", "whole", "stopped"):
            r.check(f"{name} has no marker", keys[name] == first and not found_in(home / name, markers))
            r.check("and verifies without the key", run(a.bin, "backup", "verify", home / name).returncode == 0)
        files = [row["path"] for row in json.loads((home / "one/manifest.json").read_text())["files"]]
        plain = b"".join(decrypt(home / "one", name, home / "first.key") for name in files if name != "BACKUP")
        r.check("another library decrypts every file", all(marker in plain for marker in markers.values()))
        r.check("no command opens it in place", run(a.bin, "channel", "verify", "--data", home / "one").returncode == 6)

        second = create_key("second.key", "--replace").stdout.strip()
        back_up("later", "backup", "create")
        r.check("a lost key is replaced", keys["later"] == second != first)
        restore("clear")
        restore("one", "--recovery-key-file", home / "first.key")
        restore("whole", "--recovery-key-file", home / "first.key")
        restore("later", "--recovery-key-file", home / "second.key")

        done = run(a.bin, "backup", "verify", home / "clear", "--recovery-key-file", home / "first.key")
        r.check("a clear backup does not seem to prove a key", "was not tested" in done.stdout + done.stderr, done)

        rotten = next(pathlib.Path(node.data).glob("runs/*.run"))
        data = rotten.read_bytes()
        rotten.write_bytes(data[:9] + bytes([data[9] ^ 4]) + data[10:])
        done = node.posthouse("cluster", "backup", f"{home}/rotten", check=False)
        r.check("damage on the node's disk fails the backup", done.returncode == 1 and rotten.name in done.stderr, done)
        back_up("salvage", "backup", "create")
        done = run(a.bin, "backup", "verify", home / "salvage")
        r.check("and a node's backup of it does not verify", done.returncode == 1 and rotten.name in done.stderr, done)

        node.kill9()
        node.extra += ["--set", "disk.min_free=1000000GiB"]
        node.start()
        done = node.posthouse("backup", "create", f"{home}/large", check=False)
        is_refused = done.returncode and "another disk" in done.stderr and not list(home.glob("large*"))
        r.check("a copy does not take the node's last space", is_refused, done)


def managed(a: argparse.Namespace, r: Report) -> None:
    with Cluster(a, r, EMBEDDED, nodes=2) as c:
        markers = {"signing key": signing_secret(c["n1"]), "PEM keys": b"PRIVATE KEY"}
        markers["cluster.toml"] = pathlib.Path(c["n1"].data, "cluster.toml").read_bytes()[:40]
        c.run("n1", "cluster", "backup", f"{c.home}/clear").check_returncode()
        markers["roster"] = (c.home / "clear/n1/certificates/roster").read_bytes()[-32:]
        r.check("a clear backup has the markers", found_in(c.home / "clear", markers) == set(markers))
        c["n2"].kill9()
        made = c.json("n1", "backup", "create-key", f"{c.home}/recovery.key")
        r.check("a node that is down is named", made["unconfirmed"] == ["n2"], made)
        c["n2"].start()
        taken = c.json("n2", "backup", "create", f"{c.home}/returned")
        r.check("its first backup is encrypted", taken["recovery_key"] == made["recovery_key"], taken)
        log = pathlib.Path(c.add("n3").data, "audit.log")
        c.expect("a new node gets the key unasked", lambda: made["recovery_key"] in log.read_text(), 120)
        c.settle()
        c.run("n3", "cluster", "backup", f"{c.home}/whole", "--timeout=2m").check_returncode()
        c["n1"].kill9()
        c["n2"].kill9()
        c.run("n3", "backup", "create", f"{c.home}/cut-off").check_returncode()
        for name in ("returned", "whole", "cut-off"):
            r.check(f"{name} has no marker", not found_in(c.home / name, markers))
        roster = decrypt(c.home / "whole/n1", "certificates/roster", c.home / "recovery.key")
        r.check("the CA's key is in the encrypted roster", b"PRIVATE KEY" in roster)


def versions(a: argparse.Namespace, r: Report) -> None:
    old = released("0.4.0").programs
    with Cluster(a, r, EMBEDDED, nodes=1, own_ca=True) as c:
        key = c.home / "recovery.key"
        c.add("n2", programs=old)
        c.settle()
        for name, node in c.nodes.items():
            done = run(a.bin, "backup", "create-key", key, "--admin-socket", node.admin)
            r.check(f"beside an old node, {name} makes no key", done.returncode and not key.exists(), done)
        run(old, "cluster", "backup", c.home / "earlier", "--admin-socket", c["n1"].admin).check_returncode()
        c["n2"].restart(programs=a.bin)
        r.check("after the upgrade it does", c.succeeds("n1", "backup", "create-key", str(key)))
        c.settle()
        done = run(old, "cluster", "backup", c.home / "refused", "--admin-socket", c["n1"].admin)
        r.check(
            "an old command gets no backup", "recovery key" in done.stderr and not list(c.home.glob("refused*")), done
        )
        restore = ["backup", "restore", "--node", "n1", "--data", c.home / "restored", "--from"]

        c["n2"].restart(programs=old)
        c.expect(
            "check warns of a node that is rolled back",
            lambda: "ignore the recovery key" in c.run("n1", "check").stdout,
        )
        c.settle()
        done = run(a.bin, "backup", "create", c.home / "clear", "--admin-socket", c["n2"].admin, "-o", "name")
        r.check("and so does its own backup", "not encrypted" in done.stderr, done)
        done = run(a.bin, "cluster", "backup", c.home / "mixed", "--admin-socket", c["n2"].admin)
        markers = {"signing key": signing_secret(c["n2"])}
        r.check(
            "the cluster's backup is encrypted", not done.returncode and not found_in(c.home / "mixed", markers), done
        )
        r.check("an old command does not restore it", "newer Posthouse" in run(old, *restore, c.home / "mixed").stderr)
        r.check("an old command's backup restores", run(a.bin, *restore, c.home / "earlier").returncode == 0)


def main() -> int:
    a = arguments(__doc__, only="")
    r = Report("a recovery key")
    for part in (versions,) if a.only == "versions" else (alone, managed):
        part(a, r)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
