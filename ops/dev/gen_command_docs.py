#!/usr/bin/env python3
"""Writes docs/reference/commands.md from the help of a built posthouse. Run from anywhere."""

import argparse
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "ops/package"))

from program_help import Help, command_words, read_help  # noqa: E402

HEAD = """# Commands

<!-- Made from the help of posthouse by ops/dev/gen_command_docs.py. Do not edit. -->

`posthouse --help` lists the groups below. `posthouse help skills` lists one group, `posthouse queue --help` the
commands that begin with `queue`, and `posthouse queue show --help` describes one command. `posthouse help all` lists
every command. The flags of `posthoused` are in [Settings](settings.md)."""
COMMON = """## Common options

Options may stand before or after a command's words, and `--` ends them. A command's own option replaces the common
option of the same name. The `skill` commands use an agent's credential, and share only `--output`."""


def prose(text: str) -> str:
    """Escapes Markdown outside `code`."""
    return re.sub(r"`[^`]*`|([*<\[])", lambda found: "\\" + found[1] if found[1] else found[0], text)


def table(head: tuple[str, ...], rows: list[tuple[str, ...]]) -> str:
    lines = ["| " + " | ".join(cell.replace("|", "\\|") for cell in row) + " |" for row in [head, *rows]]
    return "\n".join([lines[0], "|---" * len(head) + "|", *lines[1:]])


def link(heading: str) -> str:
    return f"[{heading}](#{heading.lower().replace(',', '').replace(' ', '-')})"


def options(rows: list[tuple[str, str]]) -> list[str]:
    return [table(("option", "meaning"), [(f"`{name}`", prose(text)) for name, text in rows])] if rows else []


def section(name: str, command: Help) -> list[str]:
    examples = "\n".join(["```sh", *command.examples(), "```"])
    own = options(command.rows("Options of this command"))
    return [f"### {name}", f"`{command.usage}`", prose(command.summary), *own, examples]


def page(program: pathlib.Path) -> str:
    whole = read_help(program, "all")
    if not whole.groups():
        raise SystemExit(f"{program} lists no groups of commands: build it again")
    contents: list[tuple[str, ...]] = []
    body = []
    for group in whole.groups():
        summaries = {" ".join(command_words(synopsis)): text for synopsis, text in group.rows}
        first_words = dict.fromkeys(f"`{name.split()[0]}`" for name in summaries)
        contents.append((f"`{group.name}`", link(group.task), ", ".join(first_words)))
        body.append(f"## {group.task}")
        body.append(table(("command", "what it does"), [(link(name), prose(text)) for name, text in summaries.items()]))
        for name in summaries:
            body += section(name, read_help(program, *name.split()))
    common = [COMMON, *options(whole.rows("Options")), *whole.notes]
    return "\n\n".join([HEAD, table(("group", "task", "commands"), contents), *common, *body]) + "\n"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="folder of the programs, such as .build/release")
    parser.add_argument("--print", action="store_true", help="only print the page")
    a = parser.parse_args()
    program = a.programs.resolve() / "posthouse"
    if not program.is_file():
        parser.error(f"{program} does not exist: run 'make build' first")
    if a.print:
        sys.stdout.write(page(program))
    else:
        (ROOT / "docs/reference/commands.md").write_text(page(program))


if __name__ == "__main__":
    main()
