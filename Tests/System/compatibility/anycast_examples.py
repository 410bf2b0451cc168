#!/usr/bin/env python3
"""AgentAnycast's own tools over agentanycastd, at a cluster of three relays: the commands of its README, its MCP
server, and its adapters for agent frameworks, as the examples do. And one skill that three kinds of agents offer:
one look-up finds them, and each is asked in its own way.

All frameworks but LangGraph have virtual environments of their own (ops/dev/anycast_venv). With --counts ci those are
tried that are there, with --counts proof all."""

# /// rows
# [anycast-examples]
# shows = "agentanycast's commands and adapters at three relays; three kinds of agents with one skill"
# needs = ["network"]
# seconds = 300
# full = 600
# ///

import argparse
import contextlib
import importlib.util
import json
import os
import pathlib
import re
import signal
import subprocess
import sys
import threading

from harness.cluster import EMBEDDED, Cluster
from harness.node import ROOT, Report, _die_with_parent, arguments, poll
from harness.slim_pair import slim_python

EXAMPLES = ROOT / "examples/compatibility"
ANYCAST = str(pathlib.Path(sys.executable).parent / "agentanycast")
# Frameworks with their example and the name in its card.
FRAMEWORKS = {
    "langgraph": ("anycast_langgraph.py", "LangGraph"),
    "openai-agents": ("anycast_openai.py", "OpenAI Agents"),
    "google-adk": ("anycast_adk.py", "Google ADK"),
    "crewai": ("anycast_crewai.py", "CrewAI"),
}

# Asks the MCP server that `agentanycast mcp` is, as an MCP host does.
MCP_HOST = """
import asyncio, os, sys
from mcp import ClientSession, StdioServerParameters
from mcp.client.stdio import stdio_client

async def main():
    server = StdioServerParameters(command=sys.argv[1], args=["mcp"], env=dict(os.environ))
    async with stdio_client(server) as (read, write), ClientSession(read, write) as host:
        await host.initialize()
        print("TOOLS", *sorted(tool.name for tool in (await host.list_tools()).tools))
        for name, words in (
            ("get_node_info", {}),
            ("discover_agents", {"skill": "echo"}),
            ("send_task", {"target": "echo", "message": "by MCP"}),
        ):
            answer = await host.call_tool(name, words)
            print(name, *answer.content[0].text.split())

asyncio.run(main())
"""


class Program:
    """A program that runs on, and its lines."""

    def __init__(self, words: list[object], environment: dict[str, str]) -> None:
        self.lines: list[str] = []
        self.process = subprocess.Popen(
            [str(word) for word in words],
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            env={**environment, "PYTHONUNBUFFERED": "1"},
            cwd=environment["HOME"],
            preexec_fn=_die_with_parent,
        )
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        assert self.process.stdout
        for line in self.process.stdout:
            self.lines.append(line.rstrip())

    def find(self, pattern: str, seconds: float = 20) -> str:
        """The first group of the first line that has the pattern; empty: none in time, or the program has ended."""

        def found() -> str:
            text = "\n".join(self.lines)
            match = re.search(pattern, text)
            return match[1] if match else "" if self.process.poll() is None else "-"

        return (poll(seconds, found) or "").strip("-")

    def end(self) -> None:
        """Ctrl-C, as somebody at a terminal ends it."""
        self.process.send_signal(signal.SIGINT)
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(10)
        self.process.kill()
        self.process.wait()


class Scene:
    """The cluster, and a home for each program, which knows of the others only what its node tells it."""

    def __init__(self, a: argparse.Namespace, report: Report, cluster: Cluster, home: str) -> None:
        self.a, self.report, self.cluster, self.home = a, report, cluster, pathlib.Path(home)
        self.key = json.loads(cluster.run("n1", "tenant", "create", "acme", "-o", "json").stdout)["api_key"]
        self.running = contextlib.ExitStack()

    def check(self, what: str, good: object, said: object) -> bool:
        """Shows what a program said only when it is not as it should be."""
        return self.report.check(what, good, "" if good else str(said)[-1500:])

    def at(self, node: str, name: str) -> dict[str, str]:
        """The environment of a program of this name that uses this node."""
        home = self.home / name
        home.mkdir(exist_ok=True)
        addresses = self.cluster.nodes[node]
        return {
            "PATH": f"{self.a.bin}:{os.environ['PATH']}",
            "HOME": str(home),
            "PYTHONPATH": str(ROOT / "python"),
            "POSTHOUSE_AGENT_LIBRARY": str(pathlib.Path(self.a.bin) / "libposthouse_agent.so"),
            "AGENTANYCAST_REGISTRY_ADDRS": addresses.registry,
            "AGENTANYCAST_ENABLE_MDNS": "false",
            "AGENTANYCAST_LISTEN_ADDRS": "/ip4/127.0.0.1/tcp/0",
            "SKYTALE_RELAY": f"http://{addresses.grpc}",
            "SKYTALE_API_URL": f"http://{addresses.http}",
            "SKYTALE_REGISTRY": f"http://{addresses.registry}",
            "SKYTALE_API_KEY": self.key,
        }

    def p2p(self, node: str) -> str:
        """The node's address as a relay for libp2p peers."""
        return self.cluster[node].p2p

    def start(self, words: list[object], environment: dict[str, str]) -> Program:
        program = Program(words, environment)
        self.running.callback(program.end)
        return program

    def run(self, words: list[object], environment: dict[str, str], seconds: float = 40) -> str:
        done = subprocess.run(
            [str(word) for word in words],
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=seconds,
            env=environment,
            cwd=environment["HOME"],
        )
        return done.stdout

    def known(self, skill: str, count: int, seconds: float = 20) -> dict[str, str]:
        """Names and ids of agents with the skill, as n3 knows them: as many, or those that are known in time."""
        agents: dict[str, str] = {}

        def is_all() -> bool:
            found = self.cluster.json("n3", "registry", "discover", skill) or []
            agents.update({agent["agent_name"]: agent["peer_id"] for agent in found})
            return len(agents) >= count

        poll(seconds, is_all)
        return agents


def commands(scene: Scene) -> None:
    """`agentanycast demo` at one relay, the other commands at the others."""
    check = scene.check
    # Nobody can dial the agent: it is asked through its relay.
    hidden = {**scene.at("n1", "demo"), "AGENTANYCAST_LISTEN_ADDRS": ""}
    demo = scene.start([ANYCAST, "demo", "--relay", scene.p2p("n1")], hidden)
    peer = demo.find(r"Peer ID:\s+\S*?(12D3KooW\w+)")
    check("demo says its peer id", peer, demo.lines)
    check("its skill is known at another relay", scene.known("echo", 1), demo.lines)
    other = scene.at("n2", "other")

    def call(*words: str) -> str:
        return scene.run([ANYCAST, *words], other)

    said = call("discover", "echo")
    check("discover", peer in said and "Echo Agent" in said, said)
    said = call("send", peer, "Hello!", "--relay", scene.p2p("n1"))
    check("send to a peer behind a relay", "Response: Echo: Hello!" in said, said)
    said = call("send", "--skill", "echo", "by skill")
    check("send by skill, with no relay named", "Response: Echo: by skill" in said, said)
    said = call("status", "--relay", scene.p2p("n2"))
    check("status", "Peers:      1 connected" in said, said)
    said = call("info")
    check("info", "Key exists: True" in said and "Socket exists: False" in said, said)
    said = scene.run([sys.executable, "-c", MCP_HOST, ANYCAST], scene.at("n3", "host"))
    check("mcp: a model asks the agent", '"response_text": "Echo: by MCP"' in said, said)
    demo.end()


def framework_python(scene: Scene, name: str) -> str:
    """The Python that has the framework; empty: it is not here, and --counts ci installs none."""
    if name == "langgraph":
        is_installed = importlib.util.find_spec(name) is not None
        scene.check("LangGraph is installed", is_installed, "run ops/dev/setup everything")
        return sys.executable if is_installed else ""
    if scene.a.counts == "proof":
        done = subprocess.run([ROOT / "ops/dev/anycast_venv", name], capture_output=True, text=True)
        scene.check(f"{name} can be installed", done.returncode == 0, done.stderr)
        return done.stdout.strip()
    folder = ROOT / ".venv-anycast" / name
    if (folder / "posthouse-installed").exists():
        return str(folder / "bin/python")
    scene.report.skip_part(f"{name} (ops/dev/anycast_venv {name})")
    return ""


def frameworks(scene: Scene) -> None:
    """All offer the same skill, so each is asked by its peer id, through a relay that both sides know."""
    agents: dict[str, Program] = {}
    shared = {"AGENTANYCAST_BOOTSTRAP_PEERS": scene.p2p("n1")}
    for framework, (file, name) in FRAMEWORKS.items():
        python = framework_python(scene, framework)
        if python:
            agents[name] = scene.start([python, EXAMPLES / file], scene.at("n1", framework) | shared)
    known = scene.known("capitals", len(agents), 60)
    for name, agent in agents.items():
        if not scene.check(f"{name}: its agent is known by its skill", name in known, agent.lines):
            continue
        said = scene.run([ANYCAST, "send", known[name], "Bring the map"], scene.at("n2", "asker") | shared)
        scene.check(f"{name}: does a task", "Response: BRING THE MAP" in said, (said, agent.lines))
        agent.end()


def one_world(scene: Scene) -> None:
    """Three kinds of agents have one skill; each is at another node."""
    check = scene.check
    slim, python = slim_python("3.3.8"), sys.executable
    jwt = scene.home / "token.jwt"
    jwt.touch(0o600)
    jwt.write_text(scene.cluster["n2"].token(scene.key))
    app = "acme/team/dolmetscher"

    def at_registry(node: str, name: str) -> list[object]:
        return [python, EXAMPLES / name, "--registry", scene.cluster[node].registry]

    def slim_app(node: str, name: str) -> list[object]:
        return [slim, EXAMPLES / "slim_hello.py", f"http://{scene.cluster[node].grpc}", name, "--token", jwt]

    scene.start([*at_registry("n1", "translator.py"), "offer"], scene.at("n1", "peer"))
    scene.start([python, EXAMPLES / "skytale_by_skill.py", "offer"], scene.at("n2", "member"))
    scene.start(slim_app("n2", app), scene.at("n2", "app"))
    scene.start([*at_registry("n3", "skills.py"), "register", "--keep", app, "german"], scene.at("n3", "app"))

    found = scene.known("german", 3)
    all_kinds = {"translator", "interpreter", app}
    check("one look-up finds a peer, a channel's member and a SLIM app", set(found) == all_kinds, found)
    said = scene.run([*at_registry("n3", "translator.py"), "ask", "The map"], scene.at("n3", "asker"))
    check("a task by skill goes to the peer", "'The map' is 'die Karte' in German" in said, said)
    said = scene.run([python, EXAMPLES / "skytale_by_skill.py", "ask", "Thank you"], scene.at("n1", "tourist"))
    check("a task by the same skill goes to the channel's member", "'Thank you' is 'danke' in German" in said, said)
    asked = found.get(app, app)
    said = scene.run([*slim_app("n1", "acme/team/guest"), "--to", asked, "--say", "Hallo"], scene.at("n1", "guest"))
    check("and the SLIM app is asked under the name that was found", f"Hello from {app}" in said, said)


PARTS = {"commands": commands, "frameworks": frameworks, "world": one_world}


def main() -> int:
    a = arguments(__doc__ or "", parts="")
    a.bin = str(pathlib.Path(a.bin).resolve())
    report = Report("anycast examples")
    if not (pathlib.Path(a.bin) / "agentanycastd").exists():
        # The package would fetch another one.
        return report.absent(f"{a.bin}/agentanycastd is not built")
    chosen = a.parts.split(",") if a.parts else list(PARTS)
    with Cluster(a, report, EMBEDDED, "p2p.listen=127.0.0.1:0") as cluster:
        scene = Scene(a, report, cluster, str(cluster.home))
        with scene.running:
            for part in chosen:
                PARTS[part](scene)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
