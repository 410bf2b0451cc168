"""The options of the gateway's HTTP server."""

from __future__ import annotations

import argparse
from dataclasses import dataclass

from ..._commands import between, word


@dataclass(frozen=True)
class ServerOptions:
    certificate: str | None = None
    key: str | None = None
    # The delay and the grace together stay below the 30 s after which Kubernetes kills a pod.
    drain_delay_seconds: int = 5
    grace_seconds: int = 20
    max_connections: int = 2048
    has_access_log: bool = False

    @classmethod
    def add_arguments(cls, parser: argparse.ArgumentParser) -> None:
        add = parser.add_argument_group("server").add_argument
        add("--cert", type=word, metavar="FILE", help="serve TLS with this PEM chain, which is reloaded on a change")
        add("--key", type=word, metavar="FILE", help="the unencrypted private key of --cert")
        for flag, default, text in (
            ("--drain-delay", cls.drain_delay_seconds, "the time after SIGTERM in which new requests are still served"),
            ("--grace", cls.grace_seconds, "the time for running requests after that delay"),
        ):
            add(flag, type=between(0, 86_400), default=default, metavar="SECONDS", help=f"{text} (default: {default})")
        add(
            "--max-connections",
            type=between(1, 1_000_000),
            default=cls.max_connections,
            metavar="N",
            help="the most connections with a running request or stream (default: %(default)s)",
        )
        add("--access-log", action="store_true", help="write a line of JSON for each request to standard output")

    @classmethod
    def from_arguments(cls, parser: argparse.ArgumentParser, given: argparse.Namespace) -> ServerOptions:
        if bool(given.cert) != bool(given.key):
            parser.error("--cert and --key require each other")
        return cls(
            certificate=given.cert,
            key=given.key,
            drain_delay_seconds=given.drain_delay,
            grace_seconds=given.grace,
            max_connections=given.max_connections,
            has_access_log=given.access_log,
        )
