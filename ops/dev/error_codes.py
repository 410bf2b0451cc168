#!/usr/bin/env python3
"""Fails when the product's Swift, Python or TypeScript names an error code that Proto/errors.json lacks.

It reads string literals in the places where a code stands. A code that is computed is not seen."""

import json
import pathlib
import re
import subprocess
import sys
from collections.abc import Iterator

ROOT = pathlib.Path(__file__).resolve().parents[2]
SOURCES = ["Admin/*.swift", "Agent/*.swift", "Node/*.swift", "Transport/*.swift", "nodejs/src/*.ts"]
SOURCES.append("python/posthouse/*.py")
CODE = re.compile(r'"([a-z]+(?:_[a-z]+)*)"')
# A call that makes an error, or ends a call in a queue, up to its opening parenthesis.
MAKER = re.compile(
    r"\b(?!(?:Type|Value|Key|Assertion|Socket|Grpc)Error)(?:\w+Error|make_error|sendEnded|revoke)\("
    r"|(?<![.\w])failure\(|\bfail\((?=\s*\w+,(?!\s*lacking:))|\.init\((?=\s*\.(?:mls|transport|auth|runtime),)"
)
# The rest of an expression that is assigned to a `code`, passed as one, or compared with one.
NAMED = re.compile(r"\bcode(?:: (?:String|str))? ?(?::|[=!]?==?) ?([^,()\[{\n]*)")
TOKEN = re.compile(r""""(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'|`[^`]*`|[()\[\]{}]""")


def argument_literals(text: str, start: int) -> Iterator[str]:
    """Yields the literals of the argument list that begins at `start`, without those of nested expressions."""
    depth = 0
    for token in TOKEN.finditer(text, start):
        if token[0] in "([{":
            depth += 1
        elif token[0] in ")]}":
            if depth == 0:
                return
            depth -= 1
        elif depth == 0:
            yield token[0]


def codes(text: str) -> set[str]:
    """Returns the error codes that a source file names."""
    found = {code for named in NAMED.finditer(text) for code in CODE.findall(named[1])}
    for maker in MAKER.finditer(text):
        found |= {literal.strip('"') for literal in argument_literals(text, maker.end()) if CODE.fullmatch(literal)}
    return found


def main() -> int:
    known = {row["code"] for row in json.loads((ROOT / "Proto/errors.json").read_text())}
    listed = subprocess.check_output(["git", "ls-files", "-co", "--exclude-standard", *SOURCES], cwd=ROOT, text=True)
    files = [name for name in listed.splitlines() if (ROOT / name).exists()]
    missing = [(name, code) for name in files for code in sorted(codes((ROOT / name).read_text()) - known)]
    for name, code in missing:
        print(f"{name}: the code {code} has no row in Proto/errors.json")
    return 1 if missing else 0


if __name__ == "__main__":
    sys.exit(main())
