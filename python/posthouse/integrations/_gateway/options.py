"""The command line of the gateway. This module requires no other package."""

from __future__ import annotations

import argparse
import re
from collections.abc import Sequence
from dataclasses import dataclass

from .._commands import WEEK_SECONDS, between
from .access.options import AccessOptions
from .patterns import SkillPattern
from .server.options import ServerOptions

PROTOCOLS = ("http", "mcp", "a2a")
LONGEST_WAIT_SECONDS = 600

_HOST = r"(?:\[([0-9A-Fa-f:.]+)\]|([\w.-]+))"


@dataclass(frozen=True, kw_only=True)
class Options:
    """``parse`` explains the fields. ``public_url`` is empty, or has no slash at its end."""

    skills: Sequence[SkillPattern]
    protocols: Sequence[str]
    host: str
    port: int
    public_url: str
    wait_seconds: int
    timeout_seconds: int
    max_request_bytes: int
    max_result_bytes: int
    access: AccessOptions
    server: ServerOptions


def _address(text: str) -> tuple[str, int]:
    if not (parts := re.fullmatch(rf"{_HOST}:(\d+)", text.strip(), re.ASCII)):
        raise argparse.ArgumentTypeError(f"{text!r} is not HOST:PORT, such as 0.0.0.0:8080 or [::]:8080")
    return parts[1] or parts[2], between(0, 65_535)(parts[3])


def _public_url(text: str) -> str:
    url = text.strip().rstrip("/")
    if not re.fullmatch(rf"https?://{_HOST}(:\d{{1,5}})?(/[\w.~-]+)*", url, re.ASCII):
        raise argparse.ArgumentTypeError(f"{text!r} is not a URL such as https://skills.example.com")
    return url


def _protocols(text: str) -> list[str]:
    names = [name.strip() for name in text.split(",")]
    for name in names:
        if name not in PROTOCOLS:
            raise argparse.ArgumentTypeError(f"{name!r} is none of {', '.join(PROTOCOLS)}")
    return names


def parse(arguments: Sequence[str]) -> Options:
    parser = argparse.ArgumentParser(
        prog="posthouse-gateway",
        description="Offers skills over plain HTTP, MCP and A2A. The gateway reads the calls that it passes on.",
        epilog="The gateway acts as the agent of POSTHOUSE_CREDENTIAL_FILE, or of `posthouse dev`.",
        allow_abbrev=False,
    )
    add = parser.add_argument
    text = "offer these skills, such as translate, 'pdf-*' or 'globex/*@peer', but no * in a tenant; can be repeated"
    add("--skill", type=SkillPattern.parse, action="append", required=True, metavar="PATTERN", help=text)
    text = "the address to listen on; [::] accepts IPv4 too (default: %(default)s)"
    add("--listen", type=_address, default="127.0.0.1:8080", metavar="HOST:PORT", help=text)
    text = "the URL at which clients reach the gateway, if a proxy is in front of it; the proxy removes its path"
    add("--public-url", type=_public_url, metavar="URL", help=text)
    text = "the protocols to serve (default: %(default)s)"
    add("--protocols", type=_protocols, default=",".join(PROTOCOLS), metavar="NAMES", help=text)
    # Many proxies and clients give up on a request after 60 s.
    text = "how long a request waits for a result (default: %(default)s)"
    add("--wait", type=between(1, LONGEST_WAIT_SECONDS), default=50, metavar="SECONDS", help=text)
    text = "the longest life of a job, including its questions (default: %(default)s)"
    add("--timeout", type=between(1, WEEK_SECONDS), default=3_600, metavar="SECONDS", help=text)
    text = "the largest body of a request (default: %(default)s)"
    add("--max-request-mib", type=between(1, 1_024), default=16, metavar="MIB", help=text)
    text = "the largest result, or the largest part of a streamed one (default: %(default)s)"
    add("--max-result-mib", type=between(1, 1_024), default=32, metavar="MIB", help=text)
    AccessOptions.add_arguments(parser)
    ServerOptions.add_arguments(parser)
    given = parser.parse_args(arguments)
    return Options(
        skills=given.skill,
        protocols=given.protocols,
        host=given.listen[0],
        port=given.listen[1],
        public_url=given.public_url or "",
        wait_seconds=given.wait,
        timeout_seconds=given.timeout,
        max_request_bytes=given.max_request_mib << 20,
        max_result_bytes=given.max_result_mib << 20,
        access=AccessOptions.from_arguments(parser, given),
        server=ServerOptions.from_arguments(parser, given),
    )
