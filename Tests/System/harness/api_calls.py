"""Calls of the token API, at one node or at the nodes of a cluster."""

import urllib.error
import urllib.parse
import urllib.request
from typing import Any

from harness.cluster import Cluster
from harness.node import Node, base64_text
from harness.slim_wire import xxh64

KEY_PACKAGE = b"\x00\x01\x00\x05" + b"\x01" * 280
WELCOME = b"\x00\x01\x00\x03" + b"\x02" * 900
EVERYONE = ["n1", "n2", "n3"]
LIMIT = 5.0  # seconds until what was revoked is refused everywhere and its streams have ended


def path_of(channel: str) -> str:
    return "/v1/channels/" + urllib.parse.quote(channel, safe="")


def invite(node: Node, key: str, channel: str, uses: int = 1, seconds: int = 3600) -> str:
    status, answer = node.call(
        "POST", "/v1/channels/invites", {"channel": channel, "max_uses": uses, "ttl_seconds": seconds}, key
    )
    assert status == 201, (status, answer)
    return answer["token"]


def join(node: Node, key: str, channel: str, token: str, identity: str = "bob") -> tuple[int, Any]:
    return node.call(
        "POST",
        "/v1/channels/join",
        {
            "channel": channel,
            "token": token,
            "identity": identity,
            "key_package": base64_text(KEY_PACKAGE + identity.encode()),
        },
        key,
    )


def pending(node: Node, key: str, channel: str) -> list[dict]:
    status, answer = node.get("/v1/channels/pending?channel=" + urllib.parse.quote(channel, safe=""), key)
    assert status == 200, (status, answer)
    return answer["requests"]


def put_welcome(node: Node, key: str, request: str, welcome: bytes = WELCOME) -> tuple[int, Any]:
    return node.call("POST", "/v1/channels/welcome", {"request_id": request, "welcome": base64_text(welcome)}, key)


class Places:
    """Which node has what: names become slots as on every node."""

    def __init__(self, c: Cluster) -> None:
        self.owners = [row["owner"] for row in c.json("n1", "ring", "show", "--slots")]
        self.shift = 64 - (len(self.owners) - 1).bit_length()

    def of(self, name: str) -> str:
        return self.owners[xxh64(name.encode()) >> self.shift]

    def org(self, node: str, stem: str) -> str:
        return next(o for o in (f"{stem}{i}" for i in range(10_000)) if self.of(o) == node)

    def channel(self, node: str, org: str) -> str:
        names = (f"{org}/team/room{i}" for i in range(10_000))
        return next(name for name in names if self.of(name) == node)
