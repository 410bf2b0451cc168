"""Writes docs/reference/python*.md from the package's docstrings; --check fails if a page is stale.

It requires the Python of .venv. Griffe reads the source, so neither the agent library nor a framework is loaded."""

import ast
import dataclasses
import itertools
import re
import sys
import textwrap
from collections.abc import Iterator

import griffe
from generated_pages import ROOT, fence, write_or_check

SIGNATURE_COLUMNS = 88
NOTICE = "<!-- Made from python/posthouse by ops/dev/gen_python_docs.py. Do not edit. -->"
LIST_TITLES = {"parameters": "Arguments", "attributes": "Attributes", "raises": "Raises"}
# Released attributes that only the package itself uses.
INTERNAL = {"Channel.orders", "ConnectionState.of", "Offer.orders", "SkytaleClient.orders"}
# The attributes of these classes are the methods of another package's interface.
FOREIGN_INTERFACES = {"SkillTransport"}
# Each blocking class is documented by the entries of its asyncio class.
ASYNC_TWINS = {"BlockingAgent": "Agent", "BlockingCallHandle": "CallHandle", "BlockingSession": "Session"}
BLOCKING_DIFFERENCES = {
    "BlockingAgent": """\
It has the constructor, methods and attributes of [`Agent`](#agent), with the same arguments and errors. Any thread may
use it. These are the differences:

| | `Agent` | `BlockingAgent` |
|---|---|---|
| opening and closing | `async with` | `with` |
| a method shown as `async def` | is awaited | blocks |
| `stream` returns | an asynchronous generator | an iterator |
| `submit` and `handle` return | [`CallHandle`](#callhandle) | [`BlockingCallHandle`](#blockingcallhandle) |
| `session` returns | [`Session`](#session) | [`BlockingSession`](#blockingsession) |
| a channel is | [`aio.Channel`](python-channels.md#channel) | [`Channel`](python-blocking.md#channel) |
| to interrupt a call or `serve` | cancel the task | press Ctrl-C |""",
    "BlockingCallHandle": "It has the methods and attributes of [`CallHandle`](#callhandle). Its methods block, and "
    "`stream` and `events` return iterators.",
    "BlockingSession": "It has the methods and attributes of [`Session`](#session), and its methods block.",
}


@dataclasses.dataclass(frozen=True)
class Page:
    file: str
    title: str
    introduction: str
    # Import paths below `posthouse`, with spaces between them.
    names: str


PAGES = [
    Page(
        "python.md",
        "Python reference",
        "This page describes `Agent`, its counterpart [`BlockingAgent`](#blockingagent) for programs without asyncio, "
        "and the classes that calls use. [Serving and calling](../agents/calls.md) teaches them by example. Times are "
        "seconds. Further pages cover [channels](python-channels.md), [channels without asyncio](python-blocking.md), "
        "[integrations and tests](python-integrations.md), and the [compatibility classes](python-compatibility.md).",
        "Agent BlockingAgent Call Caller Retry RetryPolicy HandlerError CallHandle BlockingCallHandle CallStatus "
        "ChildHandle Job JobPage "
        "Ask Question Part Restart File Session BlockingSession current_call "
        "FoundSkill SkillPage FoundAgent Skill Health SkillHealth ConnectionState CredentialInfo IssuerToken "
        "PosthouseError CallError AuthError TransportError ChannelError QuotaExceededError MlsError",
    ),
    Page(
        "python-channels.md",
        "Python: channels",
        "[`Agent.create_channel`](python.md#agentcreate_channel) and [`join_channel`](python.md#agentjoin_channel) "
        "return the channel of this page. [Channels](../agents/channels.md) teaches it by example.",
        "aio.Channel Message TextMessage JsonMessage Sent Posting Readers Invitation Member MemberEvent Role "
        "Protection",
    ),
    Page(
        "python-blocking.md",
        "Python: channels without asyncio",
        "A [`BlockingAgent`](python.md#blockingagent) returns the channel of this page, whose methods block.",
        "Channel MessageIterator",
    ),
    Page(
        "python-integrations.md",
        "Python: integrations and tests",
        "These modules connect an [`Agent`](python.md#agent) to [agent frameworks](../agents/frameworks.md), "
        "[MCP](../agents/mcp-servers.md) and [A2A](../agents/a2a.md), and start a node for "
        "[tests](../agents/testing.md).",
        "testing integrations.langgraph integrations.openai_agents integrations.pydantic_ai integrations.crewai "
        "integrations._toolkit.tool_calls.ToolOptions integrations.mcp_skill integrations.a2a_skill",
    ),
    Page(
        "python-compatibility.md",
        "Python: compatibility classes",
        "These names serve programs that were written for [other projects' SDKs](../compatibility/README.md). A new "
        "program uses [`Agent`](python.md#agent).",
        "SkytaleChannelManager SkytaleClient aio.Client Offer Envelope Protocol SkytaleError "
        "UnknownChannelError skytale.SkytaleA2AAdapter skytale.SkytaleTransport bridge integrations.slim "
        "integrations.anycast",
    ),
]


def resolve(member: griffe.Object | griffe.Alias) -> griffe.Object:
    return member.final_target if isinstance(member, griffe.Alias) else member


def markdown(text: str) -> str:
    """Converts the little reStructuredText that the docstrings use: literals and indented examples."""
    text = re.sub(r"::$", ":", text.replace("``", "`"), flags=re.M)
    example = re.compile(r"(?<=\n\n) {4}.*(?:\n+ {4}.*)*")
    return example.sub(lambda match: fence("python", textwrap.dedent(match[0])), text)


def one_line(text: str) -> str:
    return " ".join(markdown(text).split())


def is_field(member: griffe.Object) -> bool:
    return member.is_attribute and "property" not in member.labels


def members_of(cls: griffe.Class) -> dict[str, griffe.Object]:
    return {name: resolve(one) for base in [*reversed(cls.mro()), cls] for name, one in base.members.items()}


def public_parameters(cls: griffe.Class) -> dict[str, list[str]]:
    """Returns the parameters of each public member. An attribute has none."""
    return {
        name: [str(parameter) for parameter in member.parameters] if isinstance(member, griffe.Function) else []
        for name, member in members_of(cls).items()
        if not name.startswith("_")
    }


class Reference:
    """Renders the pages, and collects what lacks documentation in `problems`."""

    def __init__(self, package: griffe.Object) -> None:
        self.package = package
        self.problems: set[str] = set()
        self.links: dict[str, str] = {}
        for page in PAGES:
            for name in page.names.split():
                member = resolve(package[name])
                self.links[member.path] = f"[`{member.name}`]({page.file}#{member.name.lower()})"
        for export in package.exports or []:
            if resolve(package[str(export)]).path not in self.links:
                self.problems.add(f"posthouse.{export} is missing from PAGES in ops/dev/gen_python_docs.py")

    def find(self, expression: str | griffe.Expr | None) -> griffe.Object | None:
        """Returns the object of this package that an expression names."""
        if not isinstance(expression, griffe.ExprName | griffe.ExprAttribute):
            return None
        try:
            return resolve(self.package.modules_collection[expression.canonical_path])
        except (KeyError, griffe.AliasResolutionError):
            return None

    def default(self, expression: str | griffe.Expr | None) -> str:
        """Replaces a constant by its value, which the reader cannot look up. A sentinel becomes `...`."""
        constant = self.find(expression)
        if not isinstance(constant, griffe.Attribute):
            return str(expression)
        value = self.default(constant.value)
        has_names = any(isinstance(node, ast.Name) for node in ast.walk(ast.parse(value)))
        return "..." if has_names else value

    def annotation(self, expression: str | griffe.Expr | None) -> str:
        """Expands the type aliases that have no entry of their own."""
        if not isinstance(expression, griffe.Expr):
            return str(expression)
        if isinstance(expression, griffe.ExprSubscript) and str(expression.left) == "PendingTools":
            # The package's one generic alias.
            return self.annotation(expression.left).replace("[Tool]", f"[{expression.slice}]")
        alias = self.find(expression)
        if alias is None:
            if isinstance(expression, griffe.ExprName | griffe.ExprAttribute):
                return str(expression)
            return "".join(self.annotation(part) for part in expression.iterate(flat=False))
        if not isinstance(alias, griffe.Attribute) or alias.path in self.links:
            return alias.name
        is_type_variable = isinstance(alias.value, griffe.ExprCall)
        return alias.name if is_type_variable else self.annotation(alias.value)

    def signature(self, head: str, function: griffe.Function) -> str:
        parts: list[str] = []
        stars = {griffe.ParameterKind.var_positional: "*", griffe.ParameterKind.var_keyword: "**"}
        for parameter in function.parameters:
            if parameter.name in ("self", "cls"):
                continue
            if parameter.kind is griffe.ParameterKind.keyword_only and not any(part[0] == "*" for part in parts):
                parts.append("*")
            star = stars.get(parameter.kind, "") if parameter.kind else ""
            default = "" if star or parameter.default is None else f" = {self.default(parameter.default)}"
            parts.append(f"{star}{parameter.name}: {self.annotation(parameter.annotation)}{default}")
        result = "" if function.name == "__init__" else f" -> {self.annotation(function.returns)}"
        line = f"{head}({', '.join(parts)}){result}"
        if len(line) <= SIGNATURE_COLUMNS:
            return line
        return "\n".join([f"{head}(", *(f"    {part}," for part in parts), f"){result}"])

    def link(self, name: str) -> str:
        member = self.package.members.get(name)
        return self.links[resolve(member).path] if member is not None else f"`{name}`"

    def related(self, function: griffe.Function) -> str:
        """Links the classes of a signature, since a code block holds no links."""
        annotations = [*(parameter.annotation for parameter in function.parameters), function.returns]
        parts = [part for one in annotations if isinstance(one, griffe.Expr) for part in one.iterate(flat=True)]
        paths = dict.fromkeys(found.path for part in parts if (found := self.find(part)) is not None)
        links = [self.links[path] for path in paths if path in self.links]
        return f"See also {', '.join(links)}." if links else ""

    def item(self, element: griffe.DocstringElement) -> str:
        if not isinstance(element, griffe.DocstringNamedElement):
            label = self.link(str(element.annotation))
        elif isinstance(element, griffe.DocstringAttribute) and element.annotation:
            label = f"`{element.name}` (`{self.annotation(element.annotation)}`)"
        else:
            label = f"`{element.name}`"
        return f"- {label}: {one_line(element.description)}"

    def docstring(self, member: griffe.Object) -> Iterator[str]:
        if member.docstring is None:
            self.problems.add(f"{member.path} has no docstring")
            return
        for section in griffe.parse_google(
            member.docstring, returns_multiple_items=False, returns_named_value=True, warnings=False
        ):
            kind = section.kind.value
            if kind == "text":
                yield markdown(section.value)
            elif kind in LIST_TITLES:
                yield f"**{LIST_TITLES[kind]}:**"
                yield "\n".join(self.item(element) for element in section.value)
            elif kind in ("returns", "yields"):
                # Griffe takes a first word with a colon for the value's name.
                text = ": ".join(filter(None, [section.value[0].name, section.value[0].description]))
                yield f"**{kind.title()}:** {one_line(text)}"
            else:
                self.problems.add(f"{member.path} has a docstring section of the unsupported kind {kind}")

    def render_class(self, cls: griffe.Class, path: str, level: int) -> Iterator[str]:
        members = members_of(cls)
        constructor = members.get("__init__")
        own_text = cls.docstring.value if cls.docstring else ""
        # A class whose constructor is not documented is made by the package alone.
        if isinstance(constructor, griffe.Function) and (
            constructor.docstring or "Args:" in own_text or "dataclass" in cls.labels
        ):
            yield fence("python", self.signature(f"class {path}", constructor))
        else:
            bases = [str(base) for base in cls.bases if (one := self.find(base)) is None or one.path in self.links]
            yield fence("python", f"class {path}({', '.join(bases)})".removesuffix("()"))
        yield from self.docstring(cls)
        if constructor is not None and constructor.docstring:
            yield from self.docstring(constructor)
        texts = "\n".join(base.docstring.value for base in [cls, *cls.mro()] if base.docstring)
        # Methods come first, each kind in the order of the source.
        for name, member in sorted(members.items(), key=lambda item: item[1].is_attribute):
            if name.startswith("_") or f"{cls.name}.{name}" in INTERNAL:
                continue
            if member.docstring or not is_field(member):
                yield from self.render(member, f"{cls.name}.{name}", name, level + 1)
            elif cls.name not in FOREIGN_INTERFACES and not re.search(rf"^ +{name}:|``{name}``", texts, re.M):
                self.problems.add(f"{cls.path} does not document its attribute {name}")

    def render_blocking_class(self, cls: griffe.Class, path: str) -> Iterator[str]:
        """Gives only the differences from the asyncio class, and checks that members and parameters are the same."""
        twin = self.package[ASYNC_TWINS[cls.name]].final_target
        ours = public_parameters(cls)
        theirs = public_parameters(twin)
        for name in ours | theirs:
            if ours.get(name) != theirs.get(name):
                self.problems.add(f"{cls.name}.{name} differs from {twin.name}.{name}, whose entry documents it")
        yield fence("python", f"class {path}")
        yield from itertools.takewhile(lambda block: block != "**Attributes:**", self.docstring(cls))
        yield BLOCKING_DIFFERENCES[cls.name]

    def render_module(self, module: griffe.Module, level: int) -> Iterator[str]:
        yield f"The module `{module.path}`."
        yield from self.docstring(module)
        for name, one in module.members.items():
            is_exported = not one.is_alias or f"import {name} as {name}" in module.source
            if is_exported and not name.startswith("_") and not one.is_attribute:
                yield from self.render(resolve(one), f"{module.name}.{name}", name, level + 1)

    def render(self, member: griffe.Object, title: str, path: str, level: int) -> Iterator[str]:
        yield f"{'#' * level} {title}"
        if isinstance(member, griffe.Module):
            yield from self.render_module(member, level)
        elif isinstance(member, griffe.Class) and member.name in ASYNC_TWINS:
            yield from self.render_blocking_class(member, path)
        elif isinstance(member, griffe.Class):
            yield from self.render_class(member, path, level)
        elif isinstance(member, griffe.Function):
            decorators = "".join(f"@{decorator.value}\n" for decorator in member.decorators)
            head = f"{'async ' if 'async' in member.labels else ''}def {path}"
            signatures = [self.signature(head, one) for one in member.overloads or [member]]
            yield fence("python", decorators + "\n".join(signatures))
            yield from self.docstring(member)
            yield self.related(member)
        elif isinstance(member, griffe.Attribute):
            rest = f": {self.annotation(member.annotation)}" if member.annotation else f" = {member.value}"
            yield fence("python", path + rest)
            yield from self.docstring(member)

    def page(self, page: Page) -> list[str]:
        blocks = [f"# {page.title}", NOTICE, page.introduction]
        for name in page.names.split():
            member = resolve(self.package[name])
            blocks += self.render(member, member.name, member.name if "._" in name else f"posthouse.{name}", 2)
        return blocks


def main() -> int:
    package = griffe.load("posthouse", search_paths=[ROOT / "python"], allow_inspection=False, try_relative_path=False)
    reference = Reference(resolve(package))
    status = write_or_check({f"docs/reference/{page.file}": reference.page(page) for page in PAGES})
    for problem in sorted(reference.problems):
        print(problem, file=sys.stderr)
    return 1 if reference.problems else status


if __name__ == "__main__":
    sys.exit(main())
