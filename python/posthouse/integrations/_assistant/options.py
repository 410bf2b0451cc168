"""The command line of the MCP server. It works without the ``mcp`` package, to say that this is missing."""

from __future__ import annotations

import argparse
import importlib.util
import sys
from collections.abc import Sequence
from dataclasses import dataclass

from ...errors import PosthouseError
from .._commands import WEEK_SECONDS, between, word

GROUPS = ("catalogue", "calls", "channels")
LONGEST_WAIT_SECONDS = 600


@dataclass(frozen=True, kw_only=True)
class Options:
    """``parse`` explains the fields."""

    groups: Sequence[str] = GROUPS
    skills: Sequence[str] = ()
    allowed_tenants: Sequence[str] = ()
    # Many clients give up on a request after 60 s.
    wait_seconds: int = 20
    timeout_seconds: int = 3_600
    http_port: int | None = None
    token_file: str = ""


def _groups(text: str) -> list[str]:
    names = [name.strip() for name in text.split(",")]
    for name in names:
        if name not in GROUPS:
            raise argparse.ArgumentTypeError(f"there is no group {name!r}: the groups are {', '.join(GROUPS)}")
    return names


def parse(arguments: Sequence[str]) -> Options:
    parser = argparse.ArgumentParser(
        prog="posthouse-mcp",
        description="An MCP server that gives an assistant skills and encrypted channels as tools.",
        epilog="It acts as the agent of POSTHOUSE_CREDENTIAL_FILE, of POSTHOUSE_URL with POSTHOUSE_API_KEY, "
        "or of `posthouse dev`. With an API key, a handle works only in servers with the same directory or skill "
        "secret. Workers that verify their callers require a credential.",
        allow_abbrev=False,
    )
    add = parser.add_argument
    text = f"any of {','.join(GROUPS)} (default: all, or none beside --skill)"
    add("--tools", type=_groups, action="extend", metavar="GROUPS", help=text)
    text = "offer each matching skill as a tool, such as 'acme/pdf-*'; can be repeated"
    add("--skill", type=word, action="append", default=[], metavar="PATTERN", help=text)
    text = "also offer the unverified skills of this tenant, such as globex or '*@peer'; can be repeated"
    add("--allow-tenant", type=word, action="append", default=[], metavar="PATTERN", help=text)
    text = "how long a tool waits before it returns a handle (default: %(default)s)"
    add("--wait", type=between(0, LONGEST_WAIT_SECONDS), default=Options.wait_seconds, metavar="SECONDS", help=text)
    text = "the deadline of each call (default: %(default)s)"
    add("--timeout", type=between(1, WEEK_SECONDS), default=Options.timeout_seconds, metavar="SECONDS", help=text)
    add("--http", type=between(0, 65_535), metavar="PORT", help="serve http://127.0.0.1:PORT/mcp in place of stdio")
    add("--token-file", type=word, metavar="FILE", help="the bearer token for --http; a missing file is created")
    given = parser.parse_args(arguments)
    if (given.http is None) != (given.token_file is None):
        parser.error("--http and --token-file require each other, as every local user can reach a loopback port")
    return Options(
        groups=given.tools or (() if given.skill else GROUPS),
        skills=given.skill,
        allowed_tenants=given.allow_tenant,
        wait_seconds=given.wait,
        timeout_seconds=given.timeout,
        http_port=given.http,
        token_file=given.token_file or "",
    )


def command() -> None:
    """Runs ``posthouse-mcp``."""
    options = parse(sys.argv[1:])
    if importlib.util.find_spec("mcp") is None:
        sys.exit("posthouse-mcp: the package mcp is missing: run pip install 'posthouse[mcp]'")
    from ..mcp import _run

    try:
        _run(options)
    except (PosthouseError, ValueError, OSError) as error:
        sys.exit(f"posthouse-mcp: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
