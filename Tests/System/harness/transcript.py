"""Reads a tutorial's code blocks, and compares the output that the page shows with the real output.

In a `console` block, a line that begins with `$ ` is a command, and the lines below it are its whole output.
There, `...` stands for any text within a line, or alone for any number of lines. Widths of columns, blank lines and
the values in VOLATILE may differ. An HTML comment on the line before a block changes its meaning:

    <!-- file: NAME -->   the reader saves the block under this name
    <!-- terminal -->     the command keeps running in another terminal, and its output begins as shown
    <!-- repeat -->       the reader repeats each command until its output is as shown
    <!-- skip: WHY -->    the block is not run

Any other block is an error."""

import re
import socket
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass

BLOCK = re.compile(r"(?:^<!-- (?P<mark>[^\n]+) -->\n)?^ *```(?P<language>[^\n]*)\n(?P<text>.*?)^ *```$", re.M | re.S)
COMMAND = re.compile(r"^\$ (?P<command>(?:.*\\\n)*.*)\n(?P<output>(?:(?!\$ ).*\n)*)", re.M)
VOLATILE = {
    "<time>": r"\d{4}-\d\d-\d\d[T ][\d:.]+Z?",
    "<duration>": r"\b\d+(\.\d+)? ?(ms|s)\b",
    "<id>": r"\b[0-9a-f]{16,}\b",
}


@dataclass(frozen=True)
class File:
    name: str
    text: str


@dataclass(frozen=True)
class Command:
    line: int
    text: str
    shown: str
    mark: str


def steps(page: str) -> Iterator[File | Command]:
    """Raises ValueError at a block that would go untested."""
    for block in BLOCK.finditer(page):
        mark = block["mark"] or ""
        text = block["text"]
        line = page.count("\n", 0, block.start("text")) + 1
        if mark.startswith("skip: "):
            continue
        if mark.startswith("file: "):
            yield File(mark.removeprefix("file: "), text)
        elif block["language"] == "console" and mark in ("", "terminal", "repeat") and text.startswith("$ "):
            for found in COMMAND.finditer(text):
                yield Command(line + text.count("\n", 0, found.start()), found["command"], found["output"], mark)
        else:
            raise ValueError(f"line {line}: the block is neither a file, nor commands, nor marked as skipped")


def normalized(output: str) -> list[str]:
    for placeholder, pattern in VOLATILE.items():
        output = re.sub(pattern, placeholder, output)
    return [" ".join(line.split()) for line in output.splitlines() if line.strip()]


def matches(shown: str, output: str) -> bool:
    pattern = "".join(
        r"(?:.*\n)*" if line == "..." else ".*".join(map(re.escape, line.split("..."))) + "\n"
        for line in normalized(shown)
    )
    return re.fullmatch(pattern, "".join(line + "\n" for line in normalized(output))) is not None


def shell(text: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(["bash", "-euc", text], capture_output=True, text=True, timeout=120)


def is_free(port: int) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True
