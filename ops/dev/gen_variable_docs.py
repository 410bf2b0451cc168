#!/usr/bin/env python3
"""Writes docs/reference/variables.md from variables.toml beside this file. --check fails if the page is stale."""

import sys
import tomllib
from collections.abc import Iterator
from dataclasses import dataclass

from generated_pages import ROOT, table, write_or_check

SOURCE = "ops/dev/variables.toml"
HEAD = f"""# Environment variables

<!-- Made from {SOURCE} by ops/dev/gen_variable_docs.py. Do not edit. -->"""


@dataclass(frozen=True)
class Variable:
    names: list[str]
    meaning: str
    default: str = ""

    def cells(self) -> list[str]:
        return [", ".join(f"`{name}`" for name in self.names), self.meaning, self.default]


@dataclass(frozen=True)
class Section:
    heading: str
    variables: list[Variable]
    introduction: str = ""
    notes: str = ""

    def blocks(self) -> Iterator[str]:
        yield self.heading
        yield self.introduction.strip()
        if self.variables:
            columns = 3 if any(variable.default for variable in self.variables) else 2
            rows = [variable.cells()[:columns] for variable in self.variables]
            yield table(["variable", "meaning", "default"][:columns], rows)
        yield self.notes.strip()


def page() -> Iterator[str]:
    source = tomllib.loads((ROOT / SOURCE).read_text())
    yield HEAD
    yield source["introduction"].strip()
    for section in source["section"]:
        variables = [Variable(**entry) for entry in section.pop("variable", [])]
        yield from Section(variables=variables, **section).blocks()


if __name__ == "__main__":
    sys.exit(write_or_check({"docs/reference/variables.md": page()}))
