#!/usr/bin/env python3
"""Writes docs/reference/c.md from include/posthouse.h. Run from anywhere; --check fails if the page is stale.

The header's comments are Markdown. `// --- Title` begins a section, and `///` documents the next declaration."""

import re
import sys
import textwrap
from collections.abc import Iterator

from generated_pages import ROOT, fence, table, write_or_check

HEAD = """# C reference

<!-- Made from include/posthouse.h by ops/dev/gen_c_docs.py. Do not edit. -->

This page lists everything that [`posthouse.h`](../../include/posthouse.h) declares. [Swift and C](../agents/swift.md)
shows how to build the library and call a skill with it."""
# The licence, the generator's marks, and what only the compiler reads.
SKIPPED = re.compile(
    r'^(// (SPDX|Generated|The generated).*|#(if|endif|include).*|#define \w+|extern "C" \{|\})\n', re.M
)
ENUM_VALUE = re.compile(r"((?: *///.*\n)+) *(\w+) = (\d+)")
FRAME_FIELD = re.compile(r"^ +(\d+) (\w+) +(\w+) +(.*(?:\n {8}.*)*)", re.M)


def uncomment(comment: str) -> str:
    return re.sub(r"^ *///? ?", "", comment, flags=re.M).rstrip()


def prose(text: str) -> Iterator[str]:
    for paragraph in text.split("\n\n"):
        if paragraph.startswith("    "):
            yield fence("text", textwrap.dedent(paragraph))
        else:
            yield re.sub(r"(?<![`\w])(posthouse_\w+|POSTHOUSE_\w+)", r"`\1`", paragraph)


def enum_values(declaration: str) -> Iterator[str]:
    """Frames get a heading and a table of fields each. Plain constants share one table."""
    values = [(name, number, uncomment(comment)) for comment, name, number in ENUM_VALUE.findall(declaration)]
    if len(values) != len(re.findall(r"^ *POSTHOUSE_", declaration, re.M)):
        sys.exit(f"include/posthouse.h: a value lacks a comment or a number in {declaration.splitlines()[0]}")
    if not any(FRAME_FIELD.search(text) for _, _, text in values):
        yield table(["name", "value", "meaning"], [[f"`{name}`", number, text] for name, number, text in values])
        return
    for name, number, text in values:
        yield f"#### {name}"
        yield from prose(f"Code {number}. {FRAME_FIELD.sub('', text).strip()}")
        rows = [[index, f"`{field}`", kind, meaning] for index, field, kind, meaning in FRAME_FIELD.findall(text)]
        if rows:
            yield table(["position", "field", "type", "meaning"], rows)


def render(block: str) -> Iterator[str]:
    """Renders what stands between two blank lines of the header: a comment, a declaration, or both."""
    declaration = re.sub(r"\A(//.*\n?)*", "", block)
    comment = uncomment(block.removesuffix(declaration))
    if section := re.match(r"--- ([^(\n]+)(?:\((.*?)\)\.?)?(.*)", comment, re.S):
        yield f"## {section[1].strip()}"
        yield from prose((f"Available {section[2]}." if section[2] else "") + section[3])
    elif enum := re.match(r"enum (\w+)", declaration):
        yield f"### {enum[1]}"
        yield from prose(comment)
        yield from enum_values(declaration)
    else:
        if function := re.search(r"(posthouse_\w+)\)?\(", declaration):
            if not comment:
                sys.exit(f"include/posthouse.h: {function[1]} is not documented")
            yield f"### {function[1]}"
        if declaration:
            yield fence("c", declaration)
        yield from prose(comment)


def page() -> Iterator[str]:
    yield HEAD
    header = SKIPPED.sub("", (ROOT / "include/posthouse.h").read_text())
    blocks = re.split(r"\n\n+", header.strip())
    yield from render(blocks[0])
    yield "## Version"
    for block in blocks[1:]:
        yield from render(block)


if __name__ == "__main__":
    sys.exit(write_or_check({"docs/reference/c.md": page()}))
