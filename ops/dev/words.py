#!/usr/bin/env python3
"""Fails on words that the project has replaced by the field's terms, in the strings and identifiers of the product's
Swift, Python, Node.js and console source. words.toml has the words, and the released names that keep them.

The check reads spelling, not meaning:
- A word that is common in its ordinary sense is found only in listed phrases. "Copy the file", "a whole number" and
  "the end of the log" pass, and so does a new phrase in which "copy" means a replica or "end" means to revoke.
- The same holds for the one meaning of "replica" (of a slot) and of "federation" (of registries).
- An exempt name passes anywhere in the files that it is listed for, also as the name of something else.
- It does not read comments, docstrings, tests, C or generated messages, and misses a phrase that is split between two
  literals.

Arguments limit the check to those files.
"""

import ast
import fnmatch
import functools
import pathlib
import re
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from typing import NamedTuple

ROOT = pathlib.Path(__file__).resolve().parents[2]
PRODUCT = (
    "Admin",
    "Agent",
    "Base",
    "Federation",
    "Node",
    "Proto",
    "Registry",
    "Transport",
    "python/posthouse",
    "nodejs/src",
)
SUFFIXES = (".swift", ".py", ".ts", ".js", ".html")
COMMENT = r"//[^\n]*|/\*.*?\*/"
NAME = r"(?P<name>[A-Za-z_]\w*)"
SWIFT = re.compile(COMMENT + r'|(?P<hashes>#*)(?P<quote>"""|")|(?P<open>\()|(?P<close>\))|' + NAME, re.S)
# A slash after one of these signs begins a regular expression, which may contain quotes.
SCRIPT_PATTERN = r"[(=,!] ?/(?![/*])(?:\\.|[^/\\\n])+/"
SCRIPT = re.compile(COMMENT + "|" + SCRIPT_PATTERN + r"""|(?P<quote>["'`])|(?P<open>\{)|(?P<close>\})|""" + NAME, re.S)
WORD = re.compile(r"[A-Z]+(?![a-z])|[A-Z]?[a-z]+|[^\w\s-]")


class Token(NamedTuple):
    """An identifier, or a part of a string literal between interpolations."""

    line: int
    text: str
    is_string: bool


class Lexer:
    """Finds the tokens of Swift or JavaScript, also inside interpolations."""

    def __init__(self, source: str, is_swift: bool) -> None:
        self.source = source
        self.is_swift = is_swift
        self.position = 0
        self.line = 1
        self.counted = 0

    def token(self, start: int, end: int, is_string: bool) -> Token:
        self.line += self.source.count("\n", self.counted, start)
        self.counted = start
        return Token(self.line, self.source[start:end], is_string)

    def code(self, is_interpolation: bool = False) -> Iterator[Token]:
        depth = 0
        while match := (SWIFT if self.is_swift else SCRIPT).search(self.source, self.position):
            self.position = match.end()
            if match["name"]:
                yield self.token(match.start(), match.end(), is_string=False)
            elif match["quote"]:
                yield from self.string(match["quote"], match["hashes"] if self.is_swift else "")
            elif match["open"]:
                depth += 1
            elif match["close"]:
                if is_interpolation and depth == 0:
                    return
                depth -= 1

    def string(self, quote: str, hashes: str) -> Iterator[Token]:
        if self.is_swift:
            interpolation = rf"\\{hashes}\("
        else:
            interpolation = r"\$\{" if quote == "`" else "(?!)"
        stops = re.compile(rf"(?P<code>{interpolation})|\\{hashes}.|(?P<end>{quote}{hashes})", re.S)
        start = self.position
        while match := stops.search(self.source, self.position):
            self.position = match.end()
            if match.lastgroup:
                yield self.token(start, match.start(), is_string=True)
                if match["end"]:
                    return
                yield from self.code(is_interpolation=True)
                start = self.position


def python_tokens(source: str) -> Iterator[Token]:
    nodes = list(ast.walk(ast.parse(source)))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    for node in nodes:
        if isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in docstrings:
            yield Token(node.lineno, node.value, is_string=True)
        for field in ("id", "attr", "arg", "name", "asname"):
            if isinstance(name := getattr(node, field, None), str):
                yield Token(getattr(node, "lineno", 1), name, is_string=False)


def tokens(path: str, source: str) -> Iterator[Token]:
    if path.endswith(".py"):
        return python_tokens(source)
    if path.endswith(".html"):
        return iter([Token(1, source, is_string=True)])
    return Lexer(source, is_swift=path.endswith(".swift")).code()


class Vocabulary:
    """The rules of words.toml."""

    def __init__(self, text: str) -> None:
        tables = tomllib.loads(text)
        self.terms: list[str] = list(tables["words"].values())
        self.pattern = re.compile(r"\b(?:" + "|".join(f"({words})" for words in tables["words"]) + r")\b")
        self.exempt: list[tuple[str, str]] = [
            (name, place)
            for table in ("released", "ordinary")
            for name, places in tables[table].items()
            for place in places
        ]
        self.unused = set(self.exempt)
        self.advice = functools.cache(self.find)

    def find(self, text: str) -> str | None:
        """Returns what to write instead of the first listed word in a text or a name."""
        match = self.pattern.search(" ".join(WORD.findall(re.sub(r"\\[nrt]", " ", text))).lower())
        return (
            f'instead of "{match[0]}" write: {self.terms[match.lastindex - 1]}' if match and match.lastindex else None
        )

    def without_exempt(self, path: str, text: str, is_string: bool) -> str:
        for name, place in self.exempt:
            # A single word is exempt only where it stands alone: the field `kept` does not excuse a sentence.
            is_found = text == name or (is_string and not name.isalpha() and name in text)
            if is_found and fnmatch.fnmatchcase(path, place):
                self.unused.discard((name, place))
                text = text.replace(name, "?")
        return text

    def problems(self, path: str, source: str) -> Iterator[str]:
        for token in tokens(path, source):
            for line, text in enumerate(token.text.split("\n"), token.line):
                if self.advice(text) and (advice := self.advice(self.without_exempt(path, text, token.is_string))):
                    yield f"{path}:{line}: {text.strip()[:100]!r}: {advice}"


def main() -> int:
    vocabulary = Vocabulary((ROOT / "ops/dev/words.toml").read_text())
    generated = [":!Proto/Messages", ":!Node/Console/PageFiles.swift"]
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", *PRODUCT, *generated]
    found: list[str] = []
    chosen = set(sys.argv[1:])
    for path in subprocess.check_output(command, cwd=ROOT, text=True).split("\0"):
        if chosen and path not in chosen:
            continue
        if path.endswith(SUFFIXES) and (ROOT / path).is_file():
            found += vocabulary.problems(path, (ROOT / path).read_text())
    unused = [] if chosen else sorted(vocabulary.unused)
    found += [f"ops/dev/words.toml: {name!r} is not needed for {place}" for name, place in unused]
    for problem in found:
        print(problem)
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
