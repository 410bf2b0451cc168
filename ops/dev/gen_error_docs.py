#!/usr/bin/env python3
"""Writes docs/reference/errors.md from Proto/errors.json. Run from anywhere; --print only prints."""

import json
import pathlib
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
HEAD = """# Errors

<!-- Made from Proto/errors.json by ops/dev/gen_error_docs.py. Do not edit. -->

Every error has a code, and `posthouse errors lookup CODE` prints its row. Decide by the code: the text may change
between versions.

## Nodes and commands

HTTP answers carry `{"error": TEXT, "code": CODE}`. gRPC calls end with the status and the trailer `posthouse-code`,
which a refused token and a draining node may lack.
Where a client must tell two cases of one code apart, the header or trailer `posthouse-reason` names the case, such as
`other_welcome` for `conflict`. Ignore a reason that you do not know. The SDKs pass these codes on.

| code | gRPC | HTTP | retry? | what happened | what to do |
|---|---|---|---|---|---|
"""
AGENTS = """
## Agents and calls

These are the `code` of `PosthouseError` in Python and Node.js, and of `AgentError` in Swift. The error's `remedy` is
more specific than this table.

| code | retry? | what happened | what to do |
|---|---|---|---|
"""


def cell(text: str) -> str:
    return text.replace("|", "\\|")


def line(row: dict) -> str:
    statuses = [row["grpc"], str(row["http"])] if "grpc" in row else []
    cells = [f"`{row['code']}`", *statuses, "yes" if row["retriable"] else "no", cell(row["what"]), cell(row["do"])]
    return f"| {' | '.join(cells)} |\n"


def page() -> str:
    rows = json.loads((ROOT / "Proto/errors.json").read_text())
    of_nodes = "".join(line(row) for row in rows if "grpc" in row)
    of_agents = "".join(line(row) for row in rows if "grpc" not in row)
    return HEAD + of_nodes + AGENTS + of_agents


if __name__ == "__main__":
    if "--print" in sys.argv[1:]:
        sys.stdout.write(page())
    else:
        (ROOT / "docs/reference/errors.md").write_text(page())
