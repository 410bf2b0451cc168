"""The command line of the worker."""

from __future__ import annotations

import argparse
import re
from collections.abc import Sequence
from dataclasses import dataclass

from .._commands import between, word
from .._worker_command import WorkerOptions, add_arguments, seconds


@dataclass(frozen=True, kw_only=True)
class Options(WorkerOptions):
    """``parse`` explains the fields."""

    name: str
    command: Sequence[str]
    tools: Sequence[str]
    excluded: Sequence[str]
    is_read_only: bool
    is_stateless: bool
    shares_server: bool
    max_users: int
    user_idle_seconds: int
    hides_elicitation: bool
    only_lists: bool
    attempt_seconds: int
    start_seconds: int


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="posthouse-mcp-worker",
        usage="%(prog)s NAME [OPTION ...] -- COMMAND [ARGUMENT ...]",
        description="Runs a stdio MCP server, and serves each of its tools as the skill NAME-TOOL.",
        epilog="It acts as the agent of POSTHOUSE_CREDENTIAL_FILE, of POSTHOUSE_URL with POSTHOUSE_API_KEY, "
        "or of `posthouse dev`. A time can have a unit, as in 2m. The relay can read the tools' descriptions and "
        "schemas.",
        allow_abbrev=False,
    )
    add = parser.add_argument
    add("name", metavar="NAME", help="the prefix of the skills' names, such as git")
    for flag, field, value, text in [
        ("--tool", "tools", "PATTERN", "serve only the matching tools, such as 'git_diff*'"),
        ("--exclude", "excluded", "PATTERN", "do not serve the matching tools"),
    ]:
        add(flag, dest=field, type=word, action="append", default=[], metavar=value, help=f"{text}; can be repeated")
    for flag, field, text in [
        ("--read-only", "is_read_only", "serve only the tools that the server marks with readOnlyHint"),
        ("--stateless", "is_stateless", "the server keeps nothing between calls, so any worker may take each call"),
        ("--share-server", "shares_server", "let all end users share one server, and see each other's state"),
        ("--no-elicitation", "hides_elicitation", "tell the server that it cannot ask questions"),
        ("--list", "only_lists", "print the skills that would be served and exit, without contacting a relay"),
    ]:
        add(flag, dest=field, action="store_true", help=text)
    text = "the end users who can have a server of their own at a time (default: 32)"
    add("--max-users", type=between(1, 10_000), default=32, metavar="N", help=text)
    add_arguments(parser, "each tool", concurrency=4, most_concurrency=128)
    for flag, field, default, text in [
        ("--attempt-timeout", "attempt_seconds", 300, "the time for one run of a tool"),
        ("--start-timeout", "start_seconds", 60, "the time for the server to start and list its tools"),
        ("--user-idle", "user_idle_seconds", 600, "at --max-users, a new user replaces a server that is idle so long"),
    ]:
        add(flag, dest=field, type=seconds(), default=default, metavar="SECONDS", help=f"{text} (default: {default})")
    return parser


def parse(arguments: Sequence[str]) -> Options:
    parser = _parser()
    split = arguments.index("--") if "--" in arguments else len(arguments)
    command = arguments[split + 1 :]
    if not command and not {"-h", "--help"} & set(arguments):
        parser.error("put the server's command after --, as in: git -- mcp-server-git --repository .")
    given = parser.parse_args(arguments[:split])
    if not re.fullmatch(r"[\w.-]{1,64}", given.name, re.ASCII):
        parser.error("NAME must have 1 to 64 ASCII letters, digits, '.', '_' and '-'")
    return Options(command=command, **vars(given))
