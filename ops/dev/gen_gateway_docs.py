#!/usr/bin/env python3
"""Writes docs/reference/gateway.md from the Python programs' help and docstrings; --check fails if the page is stale.

A section quotes the docstrings of its modules without their first paragraphs, which are for contributors. A route's
docstring begins with its method and path. Only the modules with the options are imported, so no extra is required."""

import argparse
import ast
import contextlib
import dataclasses
import importlib
import pathlib
import re
import sys
from collections.abc import Iterator, Mapping
from unittest import mock

from generated_pages import ROOT, table, write_or_check

SOURCE = ROOT / "python/posthouse/integrations"
NOTICE = "<!-- Made from python/posthouse/integrations by ops/dev/gen_gateway_docs.py. Do not edit. -->"
INTRODUCTION = (
    "This page describes the programs of the Python package that connect skills to HTTP, MCP and A2A. Its last section "
    "has the rules that the adapters for frameworks share."
)
# The module with the table of the plain HTTP routes. Their handlers are in its folder.
PLAIN_FRONT = "_gateway/plain/front"
ROUTE = re.compile(r"`(?P<route>[A-Z]+ /\S*)`: (?P<text>.+)", re.S)


@dataclasses.dataclass(frozen=True)
class Chapter:
    title: str
    # The page in docs/agents that teaches the subject.
    guide: str
    # The package whose module `options` parses the command line, or empty.
    package: str
    # By heading: the modules whose docstrings are quoted, with spaces between them.
    sections: Mapping[str, str]


CHAPTERS = [
    Chapter(
        "posthouse-gateway",
        "gateway.md",
        "_gateway",
        {
            "Offered skills": "_gateway/offer",
            "Plain HTTP": PLAIN_FRONT,
            "Requests": "_gateway/plain/call_request",
            "Results": "_gateway/plain/results",
            "Events": "_gateway/plain/job_events",
            "Problems": "_gateway/problems",
            "MCP tools": "_gateway/mcp_tools/front _gateway/mcp_tools/catalogue _gateway/mcp_tools/stream "
            "_gateway/mcp_tools/sessions",
            "MCP servers": "_gateway/mcp_servers/front _mcp_bridge/detached",
            "A2A": "_gateway/a2a/front",
            "Agent cards": "_gateway/a2a/cards",
            "Access": "_gateway/access/guard _gateway/access/sources",
            "The tokens file": "_gateway/access/tokens_file",
            "An issuer's tokens": "_gateway/access/resource_server _gateway/access/issuer_keys",
            "Limits of requests": "_gateway/access/budgets _gateway/unread",
            "The server": "_gateway/server/serve _gateway/server/probes _gateway/server/connection "
            "_gateway/server/certificate _gateway/server/access_log",
        },
    ),
    Chapter(
        "posthouse-http-worker",
        "http-services.md",
        "_http_worker",
        {
            "A plain endpoint": "_http_worker/post",
            "Headers": "_http_worker/headers",
            "An MCP server": "_http_worker/mcp_server",
            "An A2A agent": "_http_worker/a2a_agent",
            "Secrets and outages": "_http_worker/service",
        },
    ),
    Chapter(
        "posthouse-mcp",
        "assistants.md",
        "_assistant",
        {
            "Tools": "_assistant/tools _assistant/catalogue",
            "What the model sees": "_assistant/definitions _toolkit/provider_rules _toolkit/results "
            "_toolkit/file_arguments",
            "Forms": "_assistant/forms _assistant/elicitation",
            "Handles, sessions and tasks": "_assistant/jobs _assistant/tasks",
            "Streamable HTTP": "_assistant/loopback",
        },
    ),
    Chapter(
        "posthouse-mcp-worker",
        "mcp-servers.md",
        "_mcp_worker",
        {
            "Skills": "_mcp_worker/skills",
            "Calls": "_mcp_worker/tool",
            "Users": "_mcp_worker/users",
            "Questions": "_mcp_worker/runs",
            "The server's process": "_mcp_worker/supervisor",
        },
    ),
    Chapter(
        "Served agents",
        "conversations.md",
        "",
        {"Prompts": "_toolkit/chat", "Streamed text": "_toolkit/agent_skill", "Saved runs": "_toolkit/served_run"},
    ),
]


def parse(path: pathlib.Path) -> ast.Module:
    return ast.parse(path.read_text(), path.name)


def paragraphs(node: ast.Module | ast.AsyncFunctionDef) -> list[str]:
    """A docstring's paragraphs as Markdown."""
    return (ast.get_docstring(node) or "").replace("``", "`").split("\n\n")


def parser_of(package: str) -> argparse.ArgumentParser:
    """A program builds its parser while it parses, so this asks for help and catches the parser that would print it."""
    options = importlib.import_module(f"posthouse.integrations.{package}.options")
    with mock.patch.object(argparse.ArgumentParser, "print_help", autospec=True) as print_help:
        with contextlib.suppress(SystemExit):
            options.parse(["--help"])
    parser: argparse.ArgumentParser = print_help.call_args.args[0]
    return parser


def option_row(action: argparse.Action) -> list[str]:
    value = "|".join(action.choices) if action.choices else action.metavar
    name = " ".join([*action.option_strings, *([str(value)] if value else [])])
    text = (action.help or "") % {"default": action.default}
    # Markdown would read a pattern's stars as emphasis.
    return [f"`{name}`", text.replace("*", r"\*") + (" (required)" if action.required else "")]


def help_blocks(parser: argparse.ArgumentParser) -> Iterator[str]:
    """The help as tables. The layout of `--help` itself depends on the terminal and on the version of Python."""
    yield f"{parser.description} {parser.epilog}"
    if parser.usage:
        yield f"Usage: `{parser.usage % {'prog': parser.prog}}`"
    for group in parser._action_groups:
        if rows := [option_row(action) for action in group._group_actions if action.dest != "help"]:
            yield table([group.title or "", "meaning"], rows)


def served_routes() -> list[str]:
    """The methods and paths in the table of the function `routes`, whose keys may use its constant texts."""
    [function] = [
        node
        for node in parse(SOURCE / f"{PLAIN_FRONT}.py").body
        if isinstance(node, ast.AsyncFunctionDef) and node.name == "routes"
    ]
    texts: dict[str, object] = {}
    routes = []
    for statement in function.body:
        match statement:
            case ast.Assign(targets=[ast.Name(id=name)], value=ast.Constant(value=text)):
                texts[name] = text
            case ast.AnnAssign(value=ast.Dict(keys=paths, values=actions)):
                for path, methods in zip(paths, actions, strict=True):
                    assert path is not None and isinstance(methods, ast.Dict)
                    url = eval(ast.unparse(path), {}, texts)
                    routes += [f"{ast.literal_eval(method)} {url}" for method in methods.keys if method]
    return routes


def routes_table(problems: list[str]) -> str:
    described = {
        found["route"]: found["text"]
        for path in (SOURCE / PLAIN_FRONT).parent.glob("*.py")
        for node in ast.walk(parse(path))
        if isinstance(node, ast.AsyncFunctionDef) and (found := ROUTE.fullmatch(paragraphs(node)[0]))
    }
    served = served_routes()
    problems += [f"the route {route} has no docstring" for route in served if route not in described]
    problems += [f"the route {route} is described but not served" for route in described if route not in served]
    return table(["request", "response"], [[f"`{route}`", described.get(route, "")] for route in served])


def chapter_blocks(chapter: Chapter, problems: list[str]) -> Iterator[str]:
    yield f"## {chapter.title}"
    if chapter.package:
        yield from help_blocks(parser_of(chapter.package))
    yield f"The [guide](../agents/{chapter.guide}) has examples."
    for heading, modules in chapter.sections.items():
        yield f"### {heading}"
        for module in modules.split():
            if module == PLAIN_FRONT:
                yield routes_table(problems)
            quoted = paragraphs(parse(SOURCE / f"{module}.py"))[1:]
            if not quoted:
                problems.append(f"the docstring of {module}.py has no paragraph for the section {heading!r}")
            yield from quoted


def main() -> int:
    sys.path.insert(0, str(ROOT / "python"))
    problems: list[str] = []
    blocks = ["# The gateway and the bridges", NOTICE, INTRODUCTION]
    for chapter in CHAPTERS:
        blocks += chapter_blocks(chapter, problems)
    status = write_or_check({"docs/reference/gateway.md": blocks})
    for problem in problems:
        print(problem, file=sys.stderr)
    return 1 if problems else status


if __name__ == "__main__":
    sys.exit(main())
