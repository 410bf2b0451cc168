"""What the tests of issuers and peers share: exchanges, streams whose end is watched, and the manual's commands."""

import itertools
import os
import re
import subprocess
import threading
import time

import grpc
from harness.node import ROOT, bearer, dial

FOLLOW = bytes([3 << 3, 1])


def exchange(node, token, tenant="acme", **more):
    """(status, the new token or the error)"""
    status, answer = node.call("POST", "/v1/tokens", {"tenant": tenant, **more}, token)
    return status, answer.get("token") or answer["error"]


def manual(page):
    """(label, commands) of each block of a page that is marked to be run."""
    text = (ROOT / "docs/operating" / page).read_text()
    return re.findall(r"^<!-- run: (\w+) -->\n```bash\n(.*?)^```$", text, re.M | re.S)


def shell_at(node, commands):
    define = f'posthouse() {{ "{node.programs}/posthouse" "$@" --admin-socket "{node.admin}"; }}\n'
    return ["bash", "-euo", "pipefail", "-c", define + commands]


def swap_cards(sides, folder):
    """Runs the commands of two operators at once, and pastes the card that each is shown to the other."""
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    shells = [subprocess.Popen(shell_at(node, commands), cwd=folder, text=True, **pipes) for node, commands in sides]
    shown = [list(itertools.takewhile(str.strip, shell.stderr)) for shell in shells]
    for shell, own, other in zip(shells, shown, reversed(shown), strict=True):
        errors = shell.communicate("".join(other[1:]) + "\n", timeout=120)[1]
        yield shell.returncode, own[0] + errors


def type_at(node, commands, folder, **variables):
    """Runs commands as the node's operator types them."""
    line = shell_at(node, commands)
    return subprocess.run(line, cwd=folder, env=os.environ | variables, capture_output=True, text=True, timeout=120)


class Watch(threading.Thread):
    """A stream that follows a channel, and is never opened again."""

    def __init__(self, node, token, channel, way=None):
        super().__init__(daemon=True)
        self.way = way or dial(node.grpc)
        # ReadRequest by hand: the generated package would take the name of the Python package.
        request = b"\x0a" + bytes([len(channel)]) + channel.encode() + FOLLOW
        self.call = self.way.unary_stream("/posthouse.v1.ChannelService/Read")(request, metadata=bearer(token))
        self.error, self.ended_at = "", 0.0
        self.start()

    def run(self):
        try:
            for _ in self.call:
                pass
        except grpc.RpcError as error:
            self.error = error.details()
        self.ended_at = time.time()

    def end_within(self, seconds):
        """The error; empty while the stream is open."""
        self.join(seconds)
        return self.error
