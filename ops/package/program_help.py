"""Reads the programs' help, as Base/Settings/CommandHelp.swift prints it, for the man pages and the manual."""

import dataclasses
import itertools
import pathlib
import re
import subprocess

# A row of the help: the description follows after two blanks, or on the next line.
ROW = re.compile(r"^  (\S.*?)(?: {2,}|\n {4,})(\S.*)$", re.M)


@dataclasses.dataclass
class Group:
    """The commands for one task; each row has a synopsis and a summary."""

    name: str
    task: str
    rows: list[tuple[str, str]]


@dataclasses.dataclass
class Help:
    """One page of help."""

    summary: str
    usage: str
    lists: dict[str, str]
    notes: list[str]

    def rows(self, title: str) -> list[tuple[str, str]]:
        return [row for row in ROW.findall(self.lists.get(title, "")) if row[0] != "-h, --help"]

    def examples(self) -> list[str]:
        return [line.strip() for line in self.lists.get("Examples", "").splitlines()]

    def groups(self) -> list[Group]:
        """The groups of `help all`."""
        titles = [re.fullmatch(r"Commands to (.)(.*) \((.*)\)", title) for title in self.lists]
        return [Group(title[3], title[1].upper() + title[2], self.rows(title[0])) for title in titles if title]


def command_words(synopsis: str) -> list[str]:
    """The words that name a command, without its arguments."""
    return list(itertools.takewhile(str.islower, synopsis.split()))


def output(program: pathlib.Path, *words: str) -> str:
    return subprocess.run([program, *words], check=True, stdout=subprocess.PIPE, text=True, timeout=60).stdout.strip()


def read_help(program: pathlib.Path, *words: str) -> Help:
    summary, _, rest = output(program, *words, "--help").partition("\n\nUsage: ")
    if not rest:
        raise SystemExit(f"{program} {' '.join(words)} --help has no usage line")
    usage, *blocks = rest.split("\n\n")
    found = Help(summary, usage, {}, [])
    for block in blocks:
        title, _, body = block.partition(":\n")
        if title.startswith(("Commands", "Options", "Examples")) and body:
            found.lists[title] = body
        else:
            found.notes.append(block)
    return found
