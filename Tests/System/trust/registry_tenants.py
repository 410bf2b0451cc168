#!/usr/bin/env python3
"""Registrations made with a tenant's token, at three nodes: nobody else changes them, private ones are shown to their
tenant only and to no other relay, and both hold over a restart. A tenant inherits none from a deleted namesake."""

# /// rows
# [registry-tenants]
# shows = "owned and private registrations, at three nodes"
# seconds = 180
# ///

import sys

import grpc
from harness.api_calls import EVERYONE
from harness.cluster import EMBEDDED, NO_FAILOVER, Cluster
from harness.node import Report, arguments, bearer, dial, poll
from harness.slim_wire import data, number, parse

DENIED = grpc.StatusCode.PERMISSION_DENIED


def call(
    c: Cluster, node: str, method: str, request: bytes, token: str | None = None, service: str = "RegistryService"
) -> bytes | grpc.StatusCode:
    """The answer's bytes, or the status of the failure."""
    with dial(c[node].registry) as connection:
        try:
            return connection.unary_unary(f"/agentanycast.v1.{service}/{method}")(
                request, metadata=bearer(token), timeout=10
            )
        except grpc.RpcError as error:
            return error.code()


def entry(peer: str, name: str = "bob") -> bytes:
    return data(1, peer.encode()) + data(2, data(1, b"echo")) + data(3, name.encode())


def found(c: Cluster, node: str, token: str | None, limit: int = 0) -> list[str]:
    answer = call(c, node, "DiscoverBySkill", data(1, b"echo") + number(3, limit) + number(4, 1), token)
    return (
        sorted(parse(one)[1][0].decode() for one in parse(answer).get(1, []))
        if isinstance(answer, bytes)
        else [str(answer)]
    )


def check(r: Report, c: Cluster) -> None:
    node = c["n1"]
    keys = [node.json("tenant", "create", org)["api_key"] for org in ("acme", "other")]
    acme, other = (node.token(key) for key in keys)
    eve = node.json("key", "create", "acme", "--agent", "eve")
    bound = node.token(eve["api_key"])
    answer = call(c, "n1", "RegisterSkills", entry("owned"), acme)
    r.check("the answer names the tenant", isinstance(answer, bytes) and parse(answer).get(100) == [b"acme"], answer)
    call(c, "n1", "RegisterPrivateSkills", entry("private"), acme)
    call(c, "n1", "RegisterSkills", entry("free"))
    r.check(
        "a private one requires a token",
        call(c, "n1", "RegisterPrivateSkills", entry("x")) == grpc.StatusCode.UNAUTHENTICATED,
    )
    r.check("a bound key registers its own name only", call(c, "n2", "RegisterSkills", entry("x"), bound) == DENIED)

    def look(when: str, name: str) -> None:
        r.check(
            f"{when}{name}: its tenant finds the private one",
            poll(10, lambda: found(c, name, acme) == ["free", "owned", "private"]),
            found(c, name, acme),
        )
        r.check(
            f"{when}{name}: others do not",
            [found(c, name, token) for token in (None, other)] == [["free", "owned"]] * 2,
        )
        codes = {
            call(c, name, method, request, token)
            for peer in ("owned", "private")
            for token in (None, other, bound)
            for method, request in [
                ("RegisterSkills", entry(peer, "eve")),
                ("Heartbeat", data(1, peer.encode())),
                ("UnregisterSkills", data(1, peer.encode())),
            ]
        }
        r.check(f"{when}{name}: nobody else changes either", codes == {DENIED}, codes)

    for name in EVERYONE:
        look("", name)
    r.check("the limit counts both kinds", [len(found(c, "n2", acme, limit)) for limit in (1, 2)] == [1, 2])
    for protocol in (0, 1):
        page = call(c, "n1", "SyncRegistrations", data(1, b"far") + number(100, protocol), service="FederationService")
        r.check(
            f"another relay of protocol {protocol} gets the public one, and no word of the tenant",
            isinstance(page, bytes) and b"owned" in page and b"private" not in page and b"acme" not in page,
            page,
        )
    c["n1"].stop()
    c["n1"].start()
    look("after a restart, ", "n1")
    r.check(
        "one without a token is replaced by anybody",
        isinstance(call(c, "n2", "RegisterSkills", entry("free", "eve")), bytes),
    )
    call(c, "n3", "UnregisterSkills", data(1, b"private"), acme)
    r.check("its tenant ends one at another node", poll(10, lambda: found(c, "n1", acme) == ["free", "owned"]))
    node.posthouse("key", "revoke", eve["key_id"], "--yes")
    r.check(
        "a revoked key's token is refused",
        call(c, "n2", "RegisterSkills", entry("x", "eve"), bound) == grpc.StatusCode.UNAUTHENTICATED,
    )


def check_reused_name(r: Report, c: Cluster) -> None:
    node = c["n1"]
    first = node.token(node.json("tenant", "create", "reused")["api_key"])
    call(c, "n1", "RegisterPrivateSkills", entry("orphan"), first)

    def shown_at(token: str) -> list[str]:
        return [name for name in EVERYONE if "orphan" in found(c, name, token)]

    r.check("every node shows a tenant its private entry", poll(10, lambda: shown_at(first) == list(EVERYONE)))
    node.posthouse("tenant", "delete", "reused", "--yes")
    later = node.token(node.json("tenant", "create", "reused")["api_key"])
    seen = [found(c, name, later) for name in EVERYONE]
    r.check("a later tenant of the same name finds only the public entries", seen == [["free", "owned"]] * 3, seen)
    answer = call(c, "n1", "Heartbeat", data(1, b"orphan"), later)
    r.check("the later tenant cannot keep the entry alive", answer == grpc.StatusCode.NOT_FOUND, answer)
    call(c, "n1", "RegisterPrivateSkills", entry("orphan"), later)
    r.check("the later tenant can use the peer id", poll(10, lambda: shown_at(later) == list(EVERYONE)))


def main() -> int:
    a = arguments(__doc__)
    r = Report("registry-tenants")
    with Cluster(a, r, EMBEDDED, NO_FAILOVER, "registry.ttl=300s") as c:
        check(r, c)
        check_reused_name(r, c)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
