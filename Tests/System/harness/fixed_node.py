"""One node that keeps its ports, so that agents find it again after a restart or a restore."""

import argparse
import asyncio
import json
import shutil
import subprocess
from collections.abc import Awaitable

from harness.node import Node
from harness.ports import free_port
from harness.source_sdk import Agent, SkytaleError


class FixedNode(Node):
    """A node that has the same ports after a restart."""

    ports = (free_port(), free_port())

    def command(self) -> list[str]:
        words = super().command()
        for flag, port in zip(("--grpc", "--http"), self.ports, strict=True):
            words[words.index(flag) + 1] = f"127.0.0.1:{port}"
        return words

    def restart(self) -> None:
        self.terminate(60)
        self.start()

    def served_skills(self) -> int:
        rows = json.loads(self.posthouse("queue", "ls", "-o", "json").stdout or "[]")
        return sum(row["workers"] > 0 for row in rows)

    def agent(self, name: str, key: str) -> Agent:
        return Agent(name, f"http://{self.http}", key, data_dir=f"{self.home}/agents/{name}")


async def outcome(call: Awaitable[object]) -> object:
    """The result, or the error's code."""
    try:
        return await asyncio.wait_for(call, 90)
    except SkytaleError as error:
        return error.code
    except TimeoutError:
        return "hangs"


def restore(a: argparse.Namespace, backup: str, data: str) -> None:
    shutil.rmtree(data)
    words = [f"{a.bin}/posthouse", "backup", "restore", "--from", backup, "--data", data]
    subprocess.run(words, check=True, capture_output=True, timeout=60)
