"""A node on loopback with all listeners: plain, TLS, QUIC and the registry."""

import argparse
import pathlib
import re

from kit.certificates import certificates
from kit.node import Node


class SecureNode(Node):
    """`authority` is the file of its CA, and `tls_url` its token API."""

    def __init__(self, a: argparse.Namespace, folder: pathlib.Path) -> None:
        self.authority, certificate, key = certificates(str(folder))
        self.tls_url = ""
        extra = ["--cert", certificate, "--key", key]
        for listener in ("--grpc-tls", "--http-tls", "--quic", "--registry"):
            extra += [listener, "127.0.0.1:0"]
        super().__init__(a.bin, keep=a.keep, extra=extra)

    def _first_line(self, seconds: float) -> str:
        line = super()._first_line(seconds)
        if found := re.search(r" http-tls=(\S+)", line):
            self.tls_url = f"https://{found[1]}"
        return line
