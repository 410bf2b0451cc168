"""A node on loopback with all listeners: plain, TLS, QUIC and the registry."""

import argparse
import pathlib
import re

from harness.certificates import certificates
from harness.node import Node


class SecureNode(Node):
    """`authority` is its CA file, `tls_url` its token API, and `tls_relay` its gRPC port. Restarts keep both."""

    def __init__(self, a: argparse.Namespace, folder: pathlib.Path, *names: str) -> None:
        self.authority, certificate, key = certificates(str(folder), *names)
        self.tls_url = self.tls_relay = ""
        extra = ["--cert", certificate, "--key", key]
        for listener in ("--grpc-tls", "--http-tls", "--quic", "--registry"):
            extra += [listener, "127.0.0.1:0"]
        super().__init__(a.bin, keep=a.keep, extra=extra)

    def _first_line(self, seconds: float) -> str:
        line = super()._first_line(seconds)
        if found := re.search(r" grpc-tls=(\S+) http-tls=(\S+)", line):
            self.tls_relay, self.tls_url = f"https://{found[1]}", f"https://{found[2]}"
            for listener, address in zip(("--grpc-tls", "--http-tls"), found.groups(), strict=True):
                self.extra[self.extra.index(listener) + 1] = address
        return line
