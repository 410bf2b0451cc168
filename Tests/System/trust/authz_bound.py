#!/usr/bin/env python3
"""The authorisation matrix for keys that are bound to an agent: the token API, ChannelService, Skytale's streams
and both SLIM families, at three nodes, which have the channel's tenant, its guest and the channel.
The row authz-bound-http3 runs it over HTTP/3."""

# /// rows
# [authz-bound]
# shows = "keys for one agent on every wire, at three nodes"
# seconds = 240
# http3 = true
# ///

import contextlib
import json
import struct
import sys
import urllib.parse

import grpc
from harness.api_calls import EVERYONE, LIMIT, WELCOME, Places, invite, join, path_of, pending, put_welcome
from harness.cluster import EMBEDDED, NO_FAILOVER, Cluster
from harness.cluster_node import ClusterNode
from harness.node import (
    Publisher,
    Report,
    SkytaleStream,
    Stubs,
    arguments,
    base64_text,
    bearer,
    dial,
    mls_application,
    poll,
    read_channel,
)
from harness.slim_wire import EVERYBODY, Name, SlimStream, settle

# Whether each may publish to the channel, and read it.
RIGHTS = {
    "both": (True, True),
    "writer": (True, False),
    "reader": (False, True),
    "elsewhere": (False, False),
    "named": (True, True),
    "unnamed": (False, False),
}
GUESTS = ("named", "unnamed")
DENIED = grpc.StatusCode.PERMISSION_DENIED


class World:
    """A tenant at n1, its guest at n2, its channel at n3, and a key and a JWT for each agent of `RIGHTS`."""

    def __init__(self, r: Report, c: Cluster) -> None:
        self.nodes, places = [c[name] for name in EVERYONE], Places(c)
        self.org, self.guest = places.org("n1", "acme"), places.org("n2", "guest")
        self.channel = places.channel("n3", self.org)
        self.owner, self.host = (
            self.nodes[0].json("tenant", "create", org)["api_key"] for org in (self.org, self.guest)
        )
        team = [f"{self.org}/team/*"]
        patterns = {
            "writer": {"publish": [self.channel]},
            "reader": {"read": [f"{self.org}/*"]},
            "elsewhere": {"publish": [f"{self.org}/teams/*"], "read": [self.channel + "x"]},
            "named": {"publish": team, "read": team},
            "unnamed": {},
        }
        self.keys = {}
        for at, (who, body) in enumerate(patterns.items()):
            maker = self.host if who in GUESTS else self.owner
            self.keys[who] = self.nodes[at % 3].call("POST", f"/v1/agents/{who}/keys", body, maker)[1]["api_key"]
        words = ["key", "create", self.org, "--agent", "both", "--publish", team[0], "--read", team[0]]
        self.keys["both"] = self.nodes[1].json(*words)["api_key"]
        shown = {k["agent"]: (k["publish"], k["read"]) for k in self.nodes[2].json("key", "ls", self.org)}
        r.check("`key ls` shows the binding", shown["both"] == (team, team) and shown[None] == ([], []), shown)
        self.tokens = {who: self.nodes[2].token(key) for who, key in self.keys.items()}
        self.token = self.nodes[0].token(self.owner)
        status, grant = self.grant("PUT", "named")
        r.check("a guest's agent is granted the channel", status == 200 and grant["agents"] == ["named"], grant)

    def grant(self, method: str, agent: str, body: dict | None = None, org: str = "") -> tuple[int, dict]:
        path = f"{path_of(self.channel)}/grants/{org or self.guest}/agents/{urllib.parse.quote(agent, safe='')}"
        return self.nodes[2].call(method, path, body, self.owner)


def token_api(r: Report, w: World) -> None:
    name = urllib.parse.quote(w.channel, safe="")
    # Statuses in the order of RIGHTS; WHO is the caller's agent.
    table = [
        ("GET", path_of(w.channel), None, 200, 200, 200, 403, 200, 403),
        ("POST", "/v1/channels", {"name": w.channel}, 200, 200, 200, 403, 200, 403),
        ("POST", "/v1/channels", {"name": w.channel, "creator": "WHO", "replace": True}, 200, 200, 403, 403, 409, 403),
        ("POST", "/v1/channels", {"name": w.channel, "creator": "x", "replace": True}, 403, 403, 403, 403, 403, 403),
        ("DELETE", path_of(w.channel) + "/creator", None, 200, 200, 403, 403, 403, 403),
        ("GET", path_of(w.channel) + "/grants", None, 200, 200, 403, 403, 403, 403),
        ("DELETE", f"{path_of(w.channel)}/grants/{w.guest}/agents/x", None, 404, 404, 403, 403, 403, 403),
        ("PUT", f"{path_of(w.channel)}/grants/{w.guest}/agents/named", None, 200, 200, 403, 403, 403, 403),
        ("POST", "/v1/channels/invites", {"channel": w.channel}, 201, 201, 403, 403, 403, 403),
        ("GET", f"/v1/channels/invites?channel={name}", None, 200, 200, 403, 403, 403, 403),
        ("GET", f"/v1/channels/pending?channel={name}", None, 200, 200, 200, 403, 200, 403),
        ("POST", "/v1/agents", {"did": "victim"}, 403, 403, 403, 403, 403, 403),
        ("POST", "/v1/agents/victim/key-packages", {"key_packages": ["AAEABQ=="]}, 403, 403, 403, 403, 403, 403),
        ("DELETE", "/v1/agents/victim/key-packages", None, 403, 403, 403, 403, 403, 403),
        ("POST", "/v1/agents", {"did": "WHO"}, 201, 201, 201, 201, 201, 201),
        ("DELETE", "/v1/agents/WHO", None, 200, 200, 200, 200, 200, 200),
        ("POST", "/v1/keys", {}, 403, 403, 403, 403, 403, 403),
    ]
    for node, credentials in zip(w.nodes, (w.keys, w.tokens, w.keys), strict=True):
        for method, path, body, *wanted in table:
            found = [
                node.call(
                    method, path.replace("WHO", who), json.loads(json.dumps(body).replace("WHO", who)), credentials[who]
                )[0]
                for who in RIGHTS
            ]
            r.check(f"{node.name}: {method} {path[-40:]} {body or ''}", found == wanted, found)
        listed = [[c["name"] for c in node.get("/v1/channels", credentials[who])[1]["channels"]] for who in RIGHTS]
        r.check(f"{node.name}: lists", listed == [[w.channel] * any(may) for may in RIGHTS.values()], listed)
    r.check(
        "a binding is not ignored by /v1/keys", w.nodes[0].call("POST", "/v1/keys", {"agent": "x"}, w.owner)[0] == 400
    )
    r.check("no grant for a tenant that does not exist", w.grant("PUT", "x", org="nobody")[0] == 404)


def joins(r: Report, w: World) -> None:
    first, second, third = w.nodes
    made = first.call("POST", "/v1/channels/invites", {"channel": w.channel, "max_uses": 9}, w.keys["both"])[1]
    token = made["token"]
    r.check("no join under another name", join(third, w.keys["unnamed"], w.channel, token, "named")[0] == 403)
    r.check("no join without the right to read", join(third, w.keys["writer"], w.channel, token, "writer")[0] == 403)
    request = join(third, w.keys["unnamed"], w.channel, token, "unnamed")[1]["request_id"]
    r.check("a joiner reads before its Welcome", read(second, w.tokens["unnamed"], w.channel) is None)
    r.check(
        "a reader and a guest admit nobody",
        [pending(second, w.keys[who], w.channel) for who in ("reader", "named")] == [[], []],
    )
    w.grant("PUT", "named", {"admin": True})
    seen = [(one["tenant"], one["invite_id"]) for one in pending(third, w.keys["named"], w.channel)]
    r.check("a guest admin sees the request's tenant and invite", seen == [(w.guest, made["id"])], seen)
    second.call("POST", "/v1/channels/welcome", {"request_id": request, "refusal": "no proof"}, w.keys["named"])
    status, answer = third.get(f"/v1/channels/welcome/{request}?wait=5", w.keys["unnamed"])
    r.check(
        "a refusal reaches the joiner",
        (status, answer["code"]) == (403, "forbidden") and "no proof" in answer["error"],
        answer,
    )
    r.check("and it reads no more", read(second, w.tokens["unnamed"], w.channel) == DENIED)
    request = join(second, w.keys["reader"], w.channel, token, "reader")[1]["request_id"]
    r.check("a reader does not admit itself", put_welcome(first, w.keys["reader"], request)[0] == 404)
    welcome = base64_text(WELCOME + b"and a proof behind it")
    third.call("POST", "/v1/channels/welcome", {"request_ids": [request], "welcome": welcome}, w.keys["named"])
    answers = [
        third.get(f"/v1/channels/welcome/{request}", w.keys[who])[1].get("welcome") for who in ("reader", "both")
    ]
    r.check("a guest admin's Welcome reaches its joiner only, byte for byte", answers == [welcome, None], answers)
    spare = first.call("POST", "/v1/agents/spare/keys", {}, w.owner)[1]
    token = invite(second, spare["api_key"], w.channel)
    third.call("DELETE", f"/v1/keys/{spare['id']}", key=w.owner)
    r.check("a revoked key's invite is revoked", join(second, w.host, w.channel, token)[0] == 404)


def read(node: ClusterNode, token: str, channel: str) -> grpc.StatusCode | None:
    """The status that ChannelService.Read fails with; None: it does not."""
    try:
        list(read_channel(node.grpc, token, channel, timeout=10))
    except grpc.RpcError as error:
        return error.code()
    return None


def publish(node: ClusterNode, token: str, channel: str, *payloads: bytes) -> list[str]:
    """The codes of the refusals; all payloads are sent before the first answer."""
    one = Publisher(node.grpc, token)
    for payload in payloads:
        one.publish(channel, payload)
    one.finish(10)
    return [code for _, code in one.refused] if one.error is None else [str(one.error)]


def commit(epoch: int, proposals: bytes = b"") -> bytes:
    """The start of a member's public commit."""
    head = b"\x00\x01\x00\x01\x20" + bytes(32) + struct.pack(">QBI", epoch, 1, 0) + b"\x00\x03"
    return head + bytes([len(proposals)]) + proposals + b"\x01"


def channel_service(r: Report, w: World) -> None:
    pb, services = Stubs.channel()
    for node in w.nodes:
        for who, (writes, reads) in RIGHTS.items():
            token = w.tokens[who]
            refused = publish(node, token, w.channel, mls_application(b"one"), mls_application(b"two"))
            r.check(f"{node.name}: Publish by {who}", refused == ([] if writes else ["forbidden"] * 2), refused)
            r.check(f"{node.name}: Read by {who}", read(node, token, w.channel) == (None if reads else DENIED))
            with dial(node.grpc) as connection:
                stub = services.ChannelServiceStub(connection)
                calls = [
                    (stub.GetGroupInfo, pb.GetGroupInfoRequest(channel=w.channel)),
                    (stub.GetWelcome, pb.GetWelcomeRequest(channel=w.channel, key_package_ref=bytes(32))),
                    (stub.RepairEpoch, pb.RepairEpochRequest(channel=w.channel, epoch=1, sequence=1)),
                ]
                codes = [call.future(request, metadata=bearer(token), timeout=10).code() for call, request in calls]
            r.check(
                f"{node.name}: GroupInfo, Welcome and repair by {who}",
                [code != DENIED for code in codes] == [reads, reads, writes and who not in GUESTS]
                and not {grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.UNAVAILABLE} & set(codes),
                codes,
            )
    node, token = w.nodes[1], w.tokens["reader"]
    r.check("a reader updates its own keys", publish(node, token, w.channel, commit(1)) == [])
    refused = publish(node, token, w.channel, commit(2, b"\x01\x00\x03\x00\x00\x00\x00"), commit(0))
    r.check("but removes nobody and begins no group", refused == ["forbidden"] * 2, refused)
    codes = [read(node, w.tokens[who], f"slim-a:{w.channel}") for who in ("reader", "writer")]
    r.check("the archive of a SLIM name", codes == [None, DENIED], codes)


def skytale(r: Report, w: World, stack: contextlib.ExitStack) -> dict:
    """Returns the streams, which stay open."""

    def opened(node: ClusterNode, token: str) -> SkytaleStream:
        stream = stack.enter_context(contextlib.closing(SkytaleStream(node.grpc, token)))
        stream.subscribe(w.channel)
        return stream

    def marks(stream: SkytaleStream) -> set[str]:
        return {text.partition(b"mark ")[2].decode() for text in stream.received if b"mark " in text}

    witness = opened(w.nodes[0], w.token)
    streams = {(node.name, who): opened(node, w.tokens[who]) for node in w.nodes for who in RIGHTS}
    # A stream is read in order: its subscription has been judged when its publish has.
    for (name, who), stream in streams.items():
        stream.publish(w.channel, mls_application(f"mark {name} {who}".encode()))
    wanted = {f"{name} {who}" for name, who in streams if RIGHTS[who][0]}
    poll(10, lambda: marks(witness) >= wanted)

    def hears() -> list:
        witness.publish(w.channel, mls_application(b"mark end"))
        return [place for place, stream in streams.items() if "end" in marks(stream)]

    readers = [place for place in streams if RIGHTS[place[1]][1]]
    poll(10, lambda: set(hears()) >= set(readers), interval=0.2)
    r.check("Skytale: only those that may publish are heard", marks(witness) - {"end"} == wanted, marks(witness))
    r.check("Skytale: only those that may read hear", hears() == readers, hears())
    return streams


def slim(r: Report, w: World, family: str, stack: contextlib.ExitStack) -> dict:
    """Returns the streams, which stay open."""

    def source(who: str, name: str = "") -> Name:
        return Name.of(f"{w.guest if who in GUESTS else w.org}/team/{name or who}", 7)

    group = Name.of(w.channel, EVERYBODY["A"] if family == "A" else 7 << 64 | 9)
    witness = stack.enter_context(SlimStream(w.nodes[0].grpc, family, w.token))
    witness.subscribed(group, source=source("witness"))
    streams = {
        (node.name, who): stack.enter_context(SlimStream(node.grpc, family, w.tokens[who]))
        for node in w.nodes
        for who in RIGHTS
    }
    taken = [stream.subscribed(group, source=source(who)) for (_, who), stream in streams.items()]
    r.check(f"SLIM {family}: subscriptions", taken == [RIGHTS[who][1] for _, who in streams], taken)
    for (name, who), stream in streams.items():
        stream.publish(group, b"under another name", source=source(who, "witness"))
        stream.publish(group, f"{name} {who}".encode(), source=source(who))
    wanted = {f"{name} {who}".encode() for name, who in streams if RIGHTS[who][0]}
    poll(10, lambda: set(witness.payloads()) >= wanted)
    settle(witness)
    r.check(
        f"SLIM {family}: only those that may publish are heard, under their own names",
        set(witness.payloads()) == wanted,
        witness.payloads(),
    )
    r.check(
        f"SLIM {family}: the others hear nothing",
        not any(s.payloads() for (_, who), s in streams.items() if not RIGHTS[who][1]),
    )
    return streams


def taken_back(r: Report, w: World, streams: list[dict]) -> None:
    w.grant("PUT", "another/agent")
    status, grant = w.grant("DELETE", "named")
    r.check(
        "one agent is taken back, and its tenant's grant stays",
        status == 200 and grant["agents"] == ["another/agent"],
        grant,
    )

    def ended() -> set[tuple[int, str, str]]:
        return {(wire, *place) for wire, some in enumerate(streams) for place, stream in some.items() if stream.error}

    wanted = {(wire, name, "named") for wire in range(len(streams)) for name in EVERYONE}
    r.check(
        f"its streams, and no others, end at every node within {LIMIT:.0f} s",
        poll(LIMIT, lambda: ended() == wanted),
        ended(),
    )
    unbound = w.nodes[1].token(w.host)
    r.check(
        "an unbound key of its tenant still reads",
        [read(w.nodes[1], t, w.channel) for t in (w.tokens["named"], unbound)] == [DENIED, None],
    )
    w.grant("DELETE", "another/agent")
    r.check("until the last agent is taken back", all(read(node, unbound, w.channel) == DENIED for node in w.nodes))


def main() -> int:
    a = arguments(__doc__)
    r = Report("authz-bound")
    with Cluster(a, r, EMBEDDED, NO_FAILOVER) as c:
        w = World(r, c)
        token_api(r, w)
        channel_service(r, w)
        joins(r, w)
        with contextlib.ExitStack() as stack:
            taken_back(r, w, [skytale(r, w, stack), slim(r, w, "A", stack), slim(r, w, "B", stack)])
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
