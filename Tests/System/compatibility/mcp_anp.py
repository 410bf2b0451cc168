#!/usr/bin/env python3
"""Published clients at agentanycastd: both MCP SDKs over HTTP and standard streams, in every revision that they speak,
and ANP's. The tools of an MCP server are the agent's skills, also after it has ended in the middle of a call."""

# /// rows
# [mcp-anp]
# shows = "MCP and ANP clients at agentanycastd; an MCP server's tools as skills"
# seconds = 90
# ///

import concurrent.futures
import contextlib
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import urllib.request

from harness.node import ROOT, Report, _die_with_parent, arguments, poll

KIT = ROOT / "Tests/System/harness"
TOOLS = {
    "get_node_info", "list_connected_peers", "get_agent_card", "discover_agents", "send_task", "send_task_by_skill",
    "get_task_status",
}  # fmt: skip


def free_port() -> int:
    with socket.socket() as one:
        one.bind(("127.0.0.1", 0))
        return one.getsockname()[1]


def is_alive(process: int) -> bool:
    with contextlib.suppress(OSError):
        return "(zombie)" not in pathlib.Path(f"/proc/{process}/status").read_text()
    return False


class Agent:
    """A daemon whose skills are the tools of harness/mcp_server.py."""

    def __init__(self, daemon: str, home: pathlib.Path, python: str) -> None:
        self.mcp, self.anp = f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"
        self.log = home / "log"
        self.process = subprocess.Popen(
            [
                daemon,
                "--mcp-listen",
                self.mcp,
                "--anp-listen",
                self.anp,
                "--mcp-proxy",
                f"{python} {KIT}/mcp_server.py",
            ],
            env=settled(home),
            stdout=subprocess.PIPE,
            stderr=self.log.open("w"),
            text=True,
            preexec_fn=_die_with_parent,
        )
        self.address = ""
        while not self.address and (line := self.process.stdout.readline()):
            self.address = line.strip().removeprefix("LISTEN_ADDR=") if "/127.0.0.1/" in line else ""

    def servers(self) -> list[int]:
        """The processes of its MCP server so far, as they said themselves."""
        return [int(pid) for pid in re.findall(r'"says":"pid (\d+)"', self.log.read_text())]

    def call(self, method: str, parameters: object, number: object = 1) -> dict:
        body = json.dumps({"jsonrpc": "2.0", "id": number, "method": method, "params": parameters}).encode()
        with urllib.request.urlopen(f"http://{self.anp}/agent/rpc", body, timeout=20) as answer:
            return json.load(answer)


def settled(home: pathlib.Path, **settings: object) -> dict[str, str]:
    """The environment of a daemon that speaks to loopback only. MCP's clients hand on no other variables than HOME."""
    lines = {"listen_addrs": ["/ip4/127.0.0.1/tcp/0"], "enable_mdns": False, **settings}
    (home / ".agentanycast").mkdir(parents=True)
    text = "".join(f"{name} = {json.dumps(value)}\n" for name, value in lines.items())
    (home / ".agentanycast/config.toml").write_text(text)
    return {**os.environ, "HOME": str(home)}


def lines(report: Report, what: str, environment: dict[str, str], *command: object) -> list[dict]:
    """The lines of JSON that a client prints."""
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, timeout=60, env=environment)
    if done.returncode != 0:
        report.check(what, False, done.stderr[-1500:])
    return [json.loads(line) for line in done.stdout.splitlines()]


def models(report: Report, agent: Agent, daemon: str, home: pathlib.Path, pythons: list[str]) -> None:
    """Models' programs at the agent itself, over HTTP, and at a second daemon that they start, which asks the first."""
    other = settled(home, bootstrap_peers=[agent.address])
    places = {"HTTP": f"http://{agent.mcp}/mcp", "standard streams": f"{daemon} --mcp --log-level error"}
    clients = [(place, python) for place in places for python in pythons]

    def use(client: tuple[str, str]) -> list[dict]:
        place, python = client
        return lines(report, f"MCP over {place}", other, python, KIT / "mcp_client.py", places[place])

    with concurrent.futures.ThreadPoolExecutor(len(clients)) as together:
        for (place, _), answers in zip(clients, together.map(use, clients), strict=True):
            for said in answers:
                good = set(said["tools"]) == TOOLS and said["agents"]["agent_count"] == 1
                good = good and '"text":"42"' in said["task"].get("response_text", "")
                what = f"MCP {said['protocol']} over {place} ({said['way']})"
                report.check(f"{what}: seven tools, a task by skill", good, "" if good else said)


def quiet(report: Report, daemon: str, home: pathlib.Path) -> None:
    """A client that closes its side as soon as it has asked."""
    asked = '{"jsonrpc":"2.0","id":"a","method":"tools/call","params":{"name":"get_node_info"}}\n\n{bad\n'
    done = subprocess.run(
        [daemon, "--mcp-listen", "stdio"], input=asked, capture_output=True, text=True, timeout=20, env=settled(home)
    )
    ids = [json.loads(line)["id"] for line in done.stdout.splitlines()]
    good = (ids, done.returncode) == (["a", None], 0)
    report.check("nothing but MCP on stdout, and an end with the input", good, "" if good else done)


def together(report: Report, daemon: str, home: pathlib.Path) -> None:
    """Two of a user's programs start their tools at a time."""
    asked = '{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"get_node_info"}}\n'
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL, "text": True}
    environment = settled(home)
    both = [subprocess.Popen([daemon, "--mcp"], env=environment, **pipes) for _ in range(2)]
    peers = set()
    for one in both:
        one.stdin.write(asked)
        one.stdin.flush()
        peers.add(json.loads(json.loads(one.stdout.readline())["result"]["content"][0]["text"])["peer_id"])
    for one in both:
        one.communicate(timeout=20)
    report.check("two programs at a time have an agent each", len(peers) == 2, peers)


def callers(report: Report, agent: Agent, python: str) -> None:
    """ANP's published client, then calls that it would not make."""
    url = f"http://{agent.anp}/agent/ad.json"
    calls = ['add={"input": {"a": 1, "b": 2}}', 'shout={"input": "hello"}', "fail={}"]
    said = [
        json.dumps(line) for line in lines(report, "ANP", dict(os.environ), python, KIT / "anp_client.py", url, *calls)
    ]
    good = len(said) == 3 and '\\"text\\":\\"3\\"' in said[0] and "HELLO" in said[1] and "Error executing" in said[2]
    report.check("ANP: JSON and plain words for a skill, and why one failed", good, said)
    answer = agent.call("add", {"input": {"a": 1}}, "x7")
    good = answer["id"] == "x7" and answer["error"]["code"] == -32000 and "Field required" in answer["error"]["message"]
    report.check("ANP: the answer has the id of the request", good, answer)
    answer = agent.call("no", {})
    report.check("ANP: no such skill", answer["error"]["code"] == -32601, answer)


def ends(report: Report, agent: Agent) -> None:
    """The MCP server ends in the middle of a call, then the daemon does."""
    answer = agent.call("quit", {})
    report.check("a task fails when the tool's server ends", "status 3" in answer["error"]["message"], answer)
    answer = agent.call("add", {"a": 2, "b": 2})
    report.check("the next server does the next task", '"text":"4"' in str(answer.get("result")), answer)
    servers = agent.servers()
    agent.process.send_signal(signal.SIGTERM)
    status = agent.process.wait(10)
    gone = poll(5, lambda: not any(is_alive(one) for one in servers))
    report.check("the server ends with the daemon", status == 0 and len(servers) == 2 and gone, (status, servers))


def main() -> int:
    a = arguments(__doc__ or "")
    report = Report("mcp-anp")
    made = subprocess.run([str(ROOT / "ops/dev/mcp_venv"), "mcp-2", "mcp-1"], capture_output=True, text=True)
    if made.returncode != 0:
        return report.absent((made.stderr.strip().splitlines() or ["mcp_venv failed"])[-1])
    pythons = made.stdout.split()
    home = pathlib.Path(tempfile.mkdtemp(prefix="mcp-", dir="/tmp"))  # short: a socket's path has 107 bytes
    daemon = str(pathlib.Path(a.bin).resolve() / "agentanycastd")
    agent = Agent(daemon, home / "a", pythons[0])
    try:
        report.check("the server's tools are skills", poll(20, lambda: "tools are skills" in agent.log.read_text()))
        models(report, agent, daemon, home / "b", pythons)
        quiet(report, daemon, home / "c")
        together(report, daemon, home / "d")
        callers(report, agent, pythons[0])
        ends(report, agent)
    finally:
        agent.process.kill()
        if a.keep:
            print(home)
        else:
            shutil.rmtree(home, ignore_errors=True)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
