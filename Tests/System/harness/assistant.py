"""An assistant with its `posthouse-mcp`, and a `posthouse-mcp-worker`, each in a process with an empty home."""

import contextlib
import functools
import json
import os
import pathlib
import signal
import subprocess
import sys
import tempfile

from harness.node import ROOT, poll

KIT = pathlib.Path(__file__).parent
# Seconds for a process to start on a busy machine.
START = 90


@functools.cache
def python_with(packages):
    return subprocess.check_output([ROOT / "ops/dev/mcp_venv", packages], text=True).strip()


def server_command(*options, sdk="mcp-2"):
    return [python_with(sdk), "-m", "posthouse.integrations.mcp", *options]


class Program:
    """It is killed when `stack` closes. `variables` are those of an agent, without `POSTHOUSE_`."""

    def __init__(self, stack, command, variables, **others):
        home = stack.enter_context(tempfile.TemporaryDirectory())
        self._log = pathlib.Path(home, "log")
        own = {f"POSTHOUSE_{name}": str(value) for name, value in variables.items()}
        environment = os.environ | {"HOME": home, "XDG_STATE_HOME": home} | own | others
        with self._log.open("w") as log:
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": log, "text": True}
            self.process = stack.enter_context(subprocess.Popen(command, env=environment, cwd=home, **pipes))
        stack.callback(self.kill)

    def log(self):
        return self._log.read_text()

    def serving(self):
        poll(START, lambda: ": serving " in self.log() or self.process.poll() is not None, 0.05)
        assert ": serving " in self.log(), self.log()
        return self

    def refuses(self, status, words):
        return self.process.wait(START) == status and words in self.log() and "Traceback" not in self.log()

    def kill(self):
        self.process.kill()
        self.process.wait()


def tool_worker(stack, variables, *words, **others):
    return Program(stack, [sys.executable, "-m", "posthouse.integrations.mcp_worker", *words], variables, **others)


class Assistant(Program):
    """`target` is the server's command, or its `url` and `token`. With `has_forms`, see `will_reply`."""

    def __init__(self, stack, target, variables, sdk="mcp-2", has_tasks=False, has_forms=False):
        super().__init__(stack, [python_with(sdk), "-P", KIT / "assistant_process.py"], variables)
        print(json.dumps([target, has_tasks, has_forms]), file=self.process.stdin, flush=True)

    def ask(self, name, *arguments, seconds=START):
        print(json.dumps([name, arguments, seconds]), file=self.process.stdin, flush=True)
        line = self.process.stdout.readline()
        assert line, self.log()
        return json.loads(line)

    def will_reply(self, *replies):
        """A reply is a form's content or an action. `{"after": PATH}` delays the next one until that file exists."""
        self.ask("will_reply", *replies)

    def forms(self):
        """The forms that the user has seen."""
        return [json.loads(line[6:]) for line in self.log().splitlines() if line.startswith("form: ")]

    def tools(self):
        listed = self.ask("list")
        assert "tools" in listed, (listed, self.log())
        return {tool["name"]: tool for tool in listed["tools"]}

    def call(self, tool, **arguments):
        return self.ask("call", tool, arguments)

    def text(self, tool, **arguments):
        return self.call(tool, **arguments)["content"][0]["text"]

    def search(self, words, **more):
        lines = self.text("posthouse_search", words=words, **more).splitlines()
        return [json.loads(line)["skill"] for line in lines if line.startswith("{")]

    def start(self, skill, request):
        """Returns the handle."""
        result = self.call("posthouse_start", skill=skill, input=request, wait=0)
        assert "structuredContent" in result, result
        return result["structuredContent"]["handle"]

    def kill(self):
        """Kills the server too."""
        if self.process.poll() is None:
            children = subprocess.run(["ps", "-o", "pid=", "--ppid", str(self.process.pid)], capture_output=True)
            for child in children.stdout.split():
                with contextlib.suppress(ProcessLookupError):
                    os.kill(int(child), signal.SIGKILL)
        super().kill()
