"""Both versions of the MCP SDK have one name, so a test runs in the environment of the one that it needs."""

import os
import subprocess
import sys

from harness.node import ROOT, Report


def use_sdk(name: str, title: str) -> None:
    """Starts this program again with the Python of `mcp-1` or `mcp-2`. With `present` it goes on as it is."""
    if name == "present":
        return
    made = subprocess.run([ROOT / "ops/dev/mcp_venv", name], stdout=subprocess.PIPE, text=True)
    if made.returncode:
        sys.exit(Report(title).absent(f"{name} cannot be installed"))
    python = made.stdout.strip()
    os.execv(python, [python, "-u", "-X", "faulthandler", *sys.argv, "--sdk", "present"])
