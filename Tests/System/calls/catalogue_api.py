#!/usr/bin/env python3
"""CatalogueService and /v1/skills without an SDK: what each credential sees, TLS, JSON, pages, bad requests, rate
limits, open mode, and a node whose cluster is stalled."""

# /// rows
# [catalogue-api]
# shows = "each credential finds what it may call: gRPC, HTTP, a cut-off node"
# seconds = 180
# ///

import argparse
import base64
import json
import pathlib
import ssl
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable
from functools import partial

import grpc
import jsonschema
import yaml
from harness.api_calls import Places
from harness.catalogue_client import MESSAGES, CatalogueClient
from harness.cluster import EMBEDDED, NO_FAILOVER, Cluster, stopped
from harness.node import ROOT, Node, Report, arguments, dial, poll
from harness.secure_node import SecureNode

CALLERS = {"acme/private": [], "acme/public": ["*"], "acme/shared": ["bob"], "bob/private": []}
SCHEMA = json.dumps({"type": "string", "description": "too large for gossip " * 200}).encode()


def code_of(call: Callable[[], object]) -> str:
    try:
        call()
    except grpc.RpcError as error:
        return dict(error.trailing_metadata()).get("posthouse-code", error.code().name)
    return "ok"


def http_names(node: Node, credential: str | None, query: str = "") -> list[str]:
    return [skill["name"] for skill in node.get("/v1/skills?" + query, credential)[1]["skills"]]


def rights(report: Report, node: Node, channel: grpc.Channel, keys: dict[str, str]) -> None:
    def bound(**patterns: list[str]) -> str:
        return node.call("POST", "/v1/agents/scout/keys", patterns, keys["bob"])[1]["api_key"]

    table = {
        "the own tenant": (keys["acme"], ["acme/private", "acme/public", "acme/shared"]),
        "a named caller": (keys["bob"], ["bob/private", "acme/public", "acme/shared"]),
        "a stranger": (keys["eve"], ["acme/public"]),
        "a key without patterns": (bound(), ["bob/private", "acme/public", "acme/shared"]),
        "a key for a tenant's skills": (bound(publish=["acme/skills/*"]), ["acme/public", "acme/shared"]),
        "a key for two skills": (bound(publish=["acme/skills/shared", "acme/skills/private"]), ["acme/shared"]),
        "a key that only serves": (bound(read=["bob/*"]), []),
    }
    for who, (key, expected) in table.items():
        token = node.token(key)
        client = CatalogueClient(channel, token)
        found = [client.names(), CatalogueClient(channel, key).names(), http_names(node, key), http_names(node, token)]
        admitted = {name for name in CALLERS if client.may_call(name)}
        described = {name for name in CALLERS if code_of(partial(client.describe, name)) != "not_found"}
        is_exact = found == [expected] * 4 and admitted == described == set(expected)
        report.check(f"{who} finds what it may call", is_exact, "" if is_exact else (found, admitted, described))

    revoked = node.call("POST", "/v1/keys", {}, keys["acme"])[1]
    refused = [
        ("unauthorized", None),
        ("unauthorized", node.token(keys["acme"])[:-8] + "A" * 8),
        ("key_revoked", node.token(revoked["api_key"])),
        ("tenant_suspended", node.token(keys["eve"])),
        ("forbidden", node.call("POST", "/v1/keys", {"scopes": ["usage"]}, keys["acme"])[1]["api_key"]),
    ]
    node.call("DELETE", f"/v1/keys/{revoked['id']}", key=keys["acme"])
    node.posthouse("tenant", "suspend", "eve")
    for code, credential in refused:
        client = CatalogueClient(channel, credential)
        codes = {code_of(client.names), code_of(partial(client.describe, "acme/public"))}
        codes.add(node.get("/v1/skills?limit=x", credential)[1]["code"])
        report.check(f"a bad credential gets {code}", codes == {code}, codes)


def answers(report: Report, node: SecureNode, key: str) -> None:
    def get(path: str) -> dict:
        request = urllib.request.Request(node.tls_url + path, headers={"Authorization": "Bearer " + key})
        context = ssl.create_default_context(cafile=node.authority)
        with urllib.request.urlopen(request, timeout=20, context=context) as answer:
            return json.load(answer)

    search = "/v1/skills?q=TRANSLATION&pattern=p*&tag=lang=de&tenant=acme&limit=1"
    first = get(search)
    second = get(f"{search}&page_token={first['next_page_token']}")
    names = [skill["name"] for skill in first["skills"] + second["skills"]]
    report.check("two pages over HTTPS", names == ["acme/private", "acme/public"] and not second["next_page_token"])
    skill = get("/v1/skills/acme/shared")
    record = MESSAGES.SkillRecord.FromString(base64.b64decode(skill["signed"]["record"]))
    report.check("a record is readable, and signed", skill["description"] == record.description == "Translates text")
    exact = base64.b64decode(skill["schema_bytes"]["input"])
    report.check("a schema is readable, and exact", skill["input_schema"] == json.loads(SCHEMA) and exact == SCHEMA)
    document = yaml.safe_load((ROOT / "Proto/openapi/token.yaml").read_text())
    for path, body in {"/v1/skills": first, "/v1/skills/{tenant}/{skill}": skill}.items():
        schema = document["paths"][path]["get"]["responses"]["200"]["content"]["application/json"]["schema"]
        validator = jsonschema.Draft202012Validator(schema | {"components": document["components"]})
        report.check(f"{path} answers as OpenAPI says", validator.is_valid(body))
    for rest in ("?page_token=x", "?tag=lang", "?tenant=A", "?limit=0", "?q=%ff", "/acme/a%20b"):
        status, body = node.get("/v1/skills" + rest, key)
        report.check(f"{rest} is a bad request", status == 400, body)


def one_node(report: Report, a: argparse.Namespace) -> None:
    with tempfile.TemporaryDirectory() as folder, SecureNode(a, pathlib.Path(folder)) as node:
        keys = {tenant: node.create_tenant(tenant) for tenant in ("acme", "bob", "eve")}
        trust = grpc.ssl_channel_credentials(pathlib.Path(node.authority).read_bytes())
        with grpc.secure_channel(node.grpc_tls, trust) as channel, dial("unix:" + node.admin) as admin:
            for name, callers in CALLERS.items():
                worker = CatalogueClient(channel, node.token(keys[name.partition("/")[0]]))
                worker.publish(name, callers, SCHEMA, description="Translates text", tags={"lang": "de"})
            operator = CatalogueClient(admin, None)
            report.check("the admin socket sees every skill", poll(10, lambda: operator.names() == list(CALLERS)))
            rights(report, node, channel, keys)
        answers(report, node, keys["acme"])
        report.check("the node stops cleanly", node.terminate() == 0)


def open_node(report: Report, a: argparse.Namespace) -> None:
    config = "[rate]\npolls = 1\npolls_burst = 3\n"
    with Node(a.bin, keep=a.keep, auth="open", config=config) as node, dial(node.grpc) as channel:
        CatalogueClient(channel, None).publish("acme/private")
        report.check("open mode: anyone sees every skill", poll(10, lambda: http_names(node, None)))
        for credential in ("unknown", node.token("")):
            report.check("also with a token of no tenant", CatalogueClient(channel, credential).names())
        client = CatalogueClient(channel, node.create_tenant("bob"))
        report.check("a tenant's key keeps its rights", not client.names() and not client.may_call("acme/private"))
        report.check("and its rate limit", "rate_limited" in {code_of(client.names) for _ in range(20)})


def cut_off(report: Report, cluster: Cluster) -> None:
    """The tenant's account is on n2, which stalls."""
    node = cluster["n1"]
    tenant = Places(cluster).org("n2", "acme")
    key = node.json("tenant", "create", tenant)["api_key"]
    spare = node.call("POST", "/v1/keys", {}, key)[1]
    with dial(cluster["n1"].grpc) as channel:
        valid, revoked = (CatalogueClient(channel, node.token(one)) for one in (key, spare["api_key"]))
        node.call("DELETE", f"/v1/keys/{spare['id']}", key=key)
        valid.publish(f"{tenant}/translate")
        report.check("a node answers another node's tenant", poll(10, valid.names))
        with stopped(cluster["n2"].pid):
            start = time.monotonic()
            names = valid.names()
            seconds = time.monotonic() - start
            report.check("cut off, it answers a JWT", names and seconds < 4, f"{seconds:.1f} s")
            report.check("but not that of a revoked key", code_of(revoked.names) == "key_revoked")
            report.check("and cannot check an API key", code_of(CatalogueClient(channel, key).names) == "unavailable")


def main() -> int:
    a = arguments(__doc__)
    report = Report("catalogue-api")
    one_node(report, a)
    open_node(report, a)
    with Cluster(a, report, EMBEDDED, NO_FAILOVER, nodes=2) as cluster:
        cut_off(report, cluster)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
