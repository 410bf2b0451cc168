#!/usr/bin/env python3
"""The relay checks and lists certificates, also across nodes.  --only CASES

An API key expires with its credential."""

# /// rows
# [relay-certificates]
# shows = "the relay checks certificates, and shows their expiry"
# seconds = 600
# [certificate-versions]
# shows = "credentials sign in at nodes of 0.3.0 and of this version"
# args = "--only mixed"
# area = "upgrades"
# needs = ["release 0.3.0"]
# seconds = 600
# ///

import argparse
import base64
import hashlib
import json
import os
import sys
import tempfile
import time
from typing import Any

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from harness.cluster import EMBEDDED, NO_FAILOVER, Cluster
from harness.cluster_views import settled
from harness.credentials import Root, decode
from harness.history import released
from harness.node import Node, Report, SkytaleStream, Stubs, arguments, base64_text, poll

PAIR = (EMBEDDED, NO_FAILOVER)


def sign_in(node: Node, credential: str, key: str = "", skew: int = 0) -> dict[str, Any]:
    """Signs in as docs/specification/sign-in.md says."""
    held = decode(credential)
    key = key or held.api_key
    now = int(time.time()) + skew
    parts = [held.certificate, key.encode(), b"", now.to_bytes(8, "big")]
    statement = b"posthouse sign in\0" + b"".join(hashlib.sha256(part).digest() for part in parts)
    signature = Ed25519PrivateKey.from_private_bytes(held.seed).sign(statement)
    proof = Stubs.credential().Proof(certificate=held.certificate, signature=signature).SerializeToString()
    return node.call("POST", "/v1/tokens", {"certificate": {"proof": base64_text(proof), "time": now}}, key)[1]


def claims(answer: dict[str, Any]) -> dict[str, Any]:
    return json.loads(base64.urlsafe_b64decode(answer["token"].split(".")[1] + "=="))


def listed(node: Node, *words: str) -> dict[str, str]:
    rows = json.loads(node.posthouse("credential", "ls", *words, "-o", "json").stdout)
    return {row["agent"]: row["state"] for row in rows}


def warning(node: Node) -> str:
    lines = json.JSONDecoder().raw_decode(node.posthouse("check", "-o", "json", check=False).stdout)[0]
    return "".join(str(line) for line in lines if line["check"] == "credentials")


def ending(stream: SkytaleStream, seconds: float) -> str:
    poll(seconds, lambda: stream.error is not None)
    text = "" if stream.error is None else stream.error.details()
    stream.close()
    return text


def root_of(node: Node, tenant: str) -> Root:
    return Root(str(node.programs), node.home, node.admin, f"http://{node.http}", tenant)


def life(r: Report, node: Node, owner: Node, tenant: str) -> None:
    """`node` gets all requests, and `owner` has the tenant."""
    plain = node.create_tenant(tenant)
    root = root_of(node, tenant)
    bob = root.create("bob", "--api-key-file", root.save(plain))
    bobs = SkytaleStream(node.grpc, sign_in(node, bob)["token"])
    ada = root.create("ada", "--serve", "quote", "--expires", "8s")
    key = decode(ada).api_key
    answer = sign_in(node, ada)
    streams = [SkytaleStream(node.grpc, token) for token in (answer["token"], node.token(key))]
    r.check("a token ends with its certificate", answer["expires_in"] <= 8, answer["expires_in"])
    r.check("one credential's key does not sign in another", sign_in(node, bob, key).get("code") == "forbidden")
    stale = sign_in(node, ada, skew=500)["error"]
    r.check("a stale proof learns the node's time", abs(int(stale.split()[-1]) - time.time()) < 30, stale)
    ends = [ending(stream, 15) for stream in streams]
    late = time.time() - claims(answer)["exp"]
    r.check("streams close then, also without a proof", all("token_expired" in end for end in ends) and late >= 0, ends)
    r.number(f"streams closed {late:.1f} s after the expiry")
    codes = [node.get(path, key)[1].get("code") for path in ("/v1/account", "/v1/skills")]
    r.check("the key alone is refused", codes == ["token_expired"] * 2, codes)
    r.check("credential ls shows the expiry", listed(node) == {"ada": "expired", "bob": "valid"}, listed(node))
    r.check("check names it", f"{tenant}/ada" in warning(node))
    r.check("the metric counts it", 'posthouse_credential_problems{problem="expired"} 1' in owner.metrics())

    renewed = root.renew(ada, "--offline", "--serve", "pay", "--expires", "1h")
    r.check("an offline renewal adds a skill", claims(sign_in(node, renewed))["serve"] == "pay quote")
    own = node.get("/v1/credentials", key)[1]["credentials"]
    r.check("the key works again, and lists only its own", [one["state"] for one in own] == ["valid", "superseded"])
    r.check("the warning is gone", not warning(node), warning(node))
    r.check("the other agent's stream is still open", bobs.error is None)
    node.posthouse("policy", "revoke", "bob", "--root", str(root.file))
    r.check("a revocation closes it", "key_revoked" in ending(bobs, 5))
    r.check("the tenant's plain key still works", node.get("/v1/account", plain)[0] == 200)


def single(a: argparse.Namespace, r: Report) -> None:
    with Node(a.bin, auth="open") as node:
        life(r, node, node, "acme")
        node.kill9()
        node.start()
        r.check("the record outlasts a crash", listed(node, "acme") == {"ada": "valid", "bob": "revoked"})


def cluster(a: argparse.Namespace, r: Report) -> None:
    with Cluster(a, r, *PAIR, nodes=2) as f:
        n1, n2 = f.nodes.values()
        life(r, n2, n1, f.name_of("n1", "t"))


def mixed(a: argparse.Namespace, r: Report) -> None:
    with Cluster(a, r, *PAIR, nodes=0, own_ca=True) as f:
        old = f.add("n1", programs=released("0.3.0").programs)
        new = f.add("n2")
        f.expect("the cluster is at rest", lambda: settled(f, ("n1", "n2")), 300)
        for owner in ("n1", "n2"):
            tenant = f.name_of(owner, "t")
            new.create_tenant(tenant)
            ada = root_of(new, tenant).create("ada", "--serve", "quote")
            tokens = [sign_in(node, ada)["token"] for node in (old, new)]
            statuses = [node.get("/v1/skills", token)[0] for node in (old, new) for token in tokens]
            r.check(f"a tenant of {owner} signs in at either version, for both", statuses == [200] * 4, statuses)
        f["n1"].restart()
        r.check("the older node starts with replicas of the rows", poll(30, lambda: "token" in sign_in(old, ada), 1))


def main() -> int:
    a = arguments(__doc__, only="single,cluster")
    r = Report("certificates at the relay")
    with tempfile.TemporaryDirectory() as os.environ["XDG_CONFIG_HOME"]:
        for case in (single, cluster, mixed):
            if case.__name__ in a.only.split(","):
                case(a, r)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
