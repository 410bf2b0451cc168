#!/usr/bin/env python3
"""Writes man pages from the programs' --help: one for each program, and one for each command group of posthouse."""

import argparse
import dataclasses
import os
import pathlib
import re
import time

from program_help import Help, command_words, output, read_help

SECTIONS = {"posthouse": 1, "posthoused": 8, "agentanycastd": 1}
FILES = [
    ("/etc/posthouse/posthouse.toml", "The node's configuration."),
    ("/var/lib/posthouse", "The service's data directory."),
    ("/run/posthouse/admin.sock", "The service's admin socket."),
]


def roff(text: str) -> str:
    """Escapes text as one line of roff, with `code` in bold."""
    escapes = {"\\": r"\e", "-": r"\-", "'": r"\(aq", '"': r"\(dq", "~": r"\(ti", "^": r"\(ha", "\n": " "}
    escaped = "".join(escapes.get(c, c if c.isascii() else rf"\[u{ord(c):04X}]") for c in text)
    return r"\&" + re.sub(r"`([^`]*)`", r"\\fB\1\\fR", escaped)


def term(text: str) -> str:
    """Sets literal words in bold and placeholders in italics."""
    return " ".join(rf"\f{'I' if word.isupper() else 'B'}{roff(word)}\fR" for word in text.split())


def table(rows: list[tuple[str, str]]) -> list[str]:
    return [f".TP\n{term(left)}\n{roff(right)}" for left, right in rows]


def command_text(command: Help) -> list[str]:
    lines = [".SS " + roff(command.usage.removesuffix(" [OPTIONS]")), roff(command.summary)]
    lines += table(command.rows("Options of this command"))
    if examples := command.examples():
        lines += [".PP", "Examples:", ".RS", *(roff(line) + "\n.br" for line in examples), ".RE"]
    return lines


@dataclasses.dataclass
class Manual:
    folder: pathlib.Path
    version: str
    documents: str

    def write(self, name: str, summary: str, sections: dict[str, list[str]], related: list[str]) -> None:
        number = SECTIONS.get(name, 1)
        date = time.strftime("%Y-%m-%d", time.gmtime(int(os.environ.get("SOURCE_DATE_EPOCH", time.time()))))
        lines = [f'.TH {name.upper()} {number} {date} "Posthouse {self.version}" "Posthouse Manual"', ".nh", ".ad l"]
        lines += [".SH NAME", rf"{name} \- {roff(summary.split('. ')[0].rstrip('.'))}"]
        for title, body in sections.items():
            lines += [f".SH {title}", *body] if body else []
        lines += [".SH SEE ALSO", ",\n".join(f".BR {page} ({SECTIONS.get(page, 1)})" for page in related)]
        lines += [".PP", roff(f"The manual is in {self.documents}.")]
        file = self.folder / f"man{number}/{name}.{number}"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text("\n".join(lines) + "\n")

    def write_group(self, program: pathlib.Path, paths: list[list[str]]) -> str:
        """Writes the page of the commands that share a first word and returns its name."""
        commands = [read_help(program, *path) for path in paths]
        name = f"{program.name}-{paths[0][0]}"
        members = f"{paths[0][0]} commands: " + ", ".join(" ".join(path[1:]) for path in paths)
        sections = {
            "SYNOPSIS": ["\n.br\n".join(term(command.usage) for command in commands)],
            "DESCRIPTION": [line for command in commands for line in command_text(command)],
            "COMMON OPTIONS": table(commands[0].rows("Options")),
        }
        self.write(name, members if len(paths) > 1 else commands[0].summary, sections, [program.name])
        return name

    def write_program(self, program: pathlib.Path) -> None:
        whole = read_help(program, "all") if program.name == "posthouse" else read_help(program)
        groups: dict[str, list[list[str]]] = {}
        commands = []
        for group in whole.groups():
            commands += [".SS " + roff(group.task), *table(group.rows)]
            for synopsis, _ in group.rows:
                path = command_words(synopsis)
                groups.setdefault(path[0], []).append(path)
        pages = [self.write_group(program, paths) for paths in groups.values()]
        sections = {
            "SYNOPSIS": [term(whole.usage)],
            "DESCRIPTION": ["\n.PP\n".join(roff(text) for text in [whole.summary, *whole.notes])],
            "COMMANDS": commands,
            "OPTIONS": table([*whole.rows("Options"), ("-h, --help", "Print the help.")]),
            "FILES": table(FILES) if program.name.startswith("posthouse") else [],
        }
        self.write(program.name, whole.summary, sections, sorted({*pages, *SECTIONS} - {program.name}))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="folder of the programs")
    parser.add_argument("folder", type=pathlib.Path, help="gets man1 and man8")
    parser.add_argument("documents", help="path of the installed manual")
    a = parser.parse_args()
    programs = a.programs.resolve()
    manual = Manual(a.folder, output(programs / "posthouse", "version", "-o", "name"), a.documents)
    for name in SECTIONS:
        manual.write_program(programs / name)


if __name__ == "__main__":
    main()
