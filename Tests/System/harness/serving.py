"""What the tests of calls share: agents and workers of a case, and the CLI."""

import json
import os
import pathlib
import socket
import subprocess


def settings(case, name, home=None, **changes):
    return {**case.relay.settings(f"{case.name}-{home or name}"), "name": name, **changes}


def agent(case, name, home=None, **changes):
    from posthouse import BlockingAgent

    return case.enter_context(BlockingAgent(**settings(case, name, home, **changes)))


def serving(case, handler, name="worker", home=None, agent_changes=None, **options):
    """An agent that serves the skill with the case's name."""
    worker = agent(case, name, home, **agent_changes or {})
    worker.skill(case.name, **options)(handler)
    worker.start()
    return worker


def cli(case, *words):
    tool = pathlib.Path(os.environ["POSTHOUSED"]).with_name("posthouse")
    line = [tool, *words, "-o", "json", "--admin-socket", f"{case.relay.directory}/admin.sock"]
    done = subprocess.run(line, capture_output=True, timeout=60)
    return json.loads(done.stdout) if done.returncode == 0 else done.returncode


def shown(case):
    return cli(case, "queue", "show", f"acme/{case.name}")


def echo(call):
    return call.input


def refusing_url(case):
    """The URL of a port that the case holds, and on which nothing listens."""
    closed = case.enter_context(socket.socket())
    closed.bind(("127.0.0.1", 0))
    return f"http://127.0.0.1:{closed.getsockname()[1]}"
