#!/usr/bin/env python3
"""The registry over HTTP (`registry.api`): pages of agents and skills, one agent, figures, how the relay is, and what
is refused. Agents are registered by the published stubs of agentanycast 0.7.3."""

# /// rows
# [registry-api]
# shows = "the registry over HTTP: pages of agents, skills, figures"
# tier = "ci"
# seconds = 60
# ///

import argparse
import http.client
import json
import sys
import urllib.parse

from harness.node import Node, Report, arguments, poll
from harness.registry_client import Client, free_port, skill


class Web:
    """Asks one relay over one connection."""

    def __init__(self, address: str) -> None:
        self.connection = http.client.HTTPConnection(address, timeout=10)

    def ask(self, path: str, method: str = "GET", **query: object) -> tuple[int, object]:
        """The status, and the JSON or text of the answer."""
        words = f"?{urllib.parse.urlencode(query)}" if query else ""
        self.connection.request(method, path + words)
        answer = self.connection.getresponse()
        text = answer.read().decode()
        is_json = answer.headers.get("content-type") == "application/json"
        return answer.status, json.loads(text) if is_json and text else text

    def call_tool(self, name: str, **arguments: object) -> str:
        """The words that a tool of `/mcp` gives a model."""
        key = "io.modelcontextprotocol/"
        about = {key + "protocolVersion": "2026-07-28", key + "clientCapabilities": {}}
        parameters = {"name": name, "arguments": arguments, "_meta": about}
        body = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": parameters}
        headers = {
            "Content-Type": "application/json",
            "Accept": "application/json, text/event-stream",
            "MCP-Protocol-Version": "2026-07-28",
            "Mcp-Method": "tools/call",
            "Mcp-Name": name,
        }
        self.connection.request("POST", "/mcp", json.dumps(body), headers)
        return json.loads(self.connection.getresponse().read())["result"]["content"][0]["text"]

    def get(self, path: str, **query: object) -> dict:
        status, said = self.ask(path, **query)
        if status != 200 or not isinstance(said, dict):
            raise RuntimeError(f"{path}: {status} {said}")
        return said


def lists(report: Report, web: Web, me: Client) -> None:
    """Pages in the order of peer_ids."""
    for i in range(250):
        # 7 and 250 have no common divisor: all of them, in a mixed order.
        number = i * 7 % 250
        me.register(f"p{1000 + number}", *(["echo", "odd"] if number % 2 else ["echo"]), name=f"agent {number}")
    first = web.get("/api/v1/agents")
    report.check("a page has 100 agents", (first["total"], first["count"], len(first["agents"])) == (250, 100, 100))
    seen: list[str] = []
    while page := web.get("/api/v1/agents", limit=60, offset=len(seen))["agents"]:
        seen += [agent["peer_id"] for agent in page]
    report.check("pages show everybody once, sorted", seen == [f"p{1000 + i}" for i in range(250)], len(seen))
    odd = web.get("/api/v1/agents", skill="odd", limit=2, offset=1)
    report.check(
        "a skill has pages of its own",
        odd["total"] == 125 and [a["peer_id"] for a in odd["agents"]] == ["p1003", "p1005"],
        odd,
    )
    none = web.get("/api/v1/agents", skill="none")
    report.check("nobody has a skill that there is not", none == {"total": 0, "count": 0, "agents": []}, none)
    skills = web.get("/api/v1/skills")
    report.check(
        "skills come with how many offer them",
        skills["skills"] == [{"id": "echo", "agent_count": 250}, {"id": "odd", "agent_count": 125}],
        skills,
    )


def one_agent(report: Report, web: Web, me: Client) -> None:
    me.register("12D3KooW/a b", skill("sum", lang="de"), "echo", name="A", description="first")
    status, agent = web.ask("/api/v1/agents/" + urllib.parse.quote("12D3KooW/a b", safe=""))
    expires = agent.pop("expires_at") if isinstance(agent, dict) else ""
    report.check(
        "one agent, by its percent-encoded peer_id",
        agent
        == {
            "peer_id": "12D3KooW/a b",
            "name": "A",
            "description": "first",
            "skills": [
                {"id": "sum", "description": "does sum", "tags": {"lang": "de"}},
                {"id": "echo", "description": "does echo"},
            ],
        },
        (status, agent),
    )
    report.check("it is kept until a whole second", len(expires) == 20 and expires.endswith("Z"), expires)


def tools(report: Report, web: Web) -> None:
    """What a model is told."""
    head, agents = web.call_tool("discover_agents", skill_id="odd", limit=3).split("\n\n")
    report.check(
        "a model finds agents by their skill",
        head == 'Found 3 agent(s) offering skill "odd":' and json.loads(agents)[0]["skills"] == ["echo", "odd"],
        (head, agents),
    )
    none = web.call_tool("discover_agents", skill_id="none")
    report.check("or hears that there are none", none.startswith("No agents found"), none)
    head, skills = web.call_tool("list_skills").split("\n\n")
    report.check(
        "it is told the skills that there are",
        head.startswith("3 skill(s)")
        and json.loads(skills)[0] == {"skill_id": "echo", "description": "does echo", "agent_count": 251},
        (head, skills),
    )
    info = json.loads(web.call_tool("get_relay_info"))
    report.check(
        "and who the relay is",
        info["registered_agents"] == 251 and info["listen_addresses"][0].endswith(info["peer_id"]),
        info,
    )


def refusals(report: Report, web: Web) -> None:
    for what, path, method, query, wanted in [
        ("an agent that is not there", "/api/v1/agents/nobody", "GET", {}, 404),
        ("a path that is not there", "/api/v2/agents", "GET", {}, 404),
        ("a limit that is no number", "/api/v1/agents", "GET", {"limit": "x"}, 400),
        ("a change", "/api/v1/agents", "DELETE", {}, 405),
        ("a policy, which nothing would carry out", "/api/v1/policies", "POST", {}, 501),
        ("a namespace", "/api/v1/namespaces/default", "DELETE", {}, 501),
    ]:
        status, said = web.ask(path, method, **query)
        told = isinstance(said, dict) and said.get("error") and said.get("code")
        report.check(f"{what} is refused with {wanted}, and told why", status == wanted and told, (status, said))
    page = web.get("/api/v1/agents", limit=100_000, offset=-1)
    report.check("a limit out of range is the nearest one", page["count"] == page["total"], page["count"])


def two_relays(report: Report, a: argparse.Namespace) -> None:
    """Agents of another relay stand in the same lists, with the relay they come from."""
    ports = [free_port(), free_port()]
    names = ["relay-a", "relay-b"]

    def extra(i: int) -> list[str]:
        return [
            *("--registry", f"127.0.0.1:{ports[i]}", "--registry-api", "127.0.0.1:0", "--relay-id", names[i]),
            *("--federation-insecure", f"{names[1 - i]}=127.0.0.1:{ports[1 - i]}"),
            *("--set", "federation.interval=200ms"),
        ]

    with Node(a.bin, keep=a.keep, extra=extra(0)) as one, Node(a.bin, keep=a.keep, extra=extra(1)) as two:
        Client(one.registry).register("b", "both")
        Client(two.registry).register("a", "both", "only")
        web = Web(one.registry_api)
        met = poll(10, lambda: (page := web.get("/api/v1/agents", skill="both"))["total"] == 2 and page)
        shown = met and [(agent["peer_id"], agent.get("origin")) for agent in met["agents"]]
        report.check("agents of another relay have their origin", shown == [("a", "relay-b"), ("b", None)], shown)
        health = poll(5, lambda: (said := web.get("/health"))["status"] == "healthy" and said) or web.get("/health")
        report.check(
            "the relay says how it and its peers are",
            health["federation"]["healthy_peers"] == 1
            and health["registry"] == {"local_count": 1, "federated_count": 1, "skill_count": 1, "fed_skill_count": 2}
            and health["peer_id"] == "relay-a",
            health,
        )
        two.kill9()
        lost = poll(10, lambda: (said := web.get("/health"))["status"] == "degraded" and said)
        report.check("a peer that is gone is told", lost and lost["federation"]["healthy_peers"] == 0, lost)


def main() -> int:
    a = arguments(__doc__)
    report = Report("registry over HTTP")
    extra = ["--registry", "127.0.0.1:0", "--registry-api", "127.0.0.1:0", "--p2p", "127.0.0.1:0"]
    with Node(a.bin, keep=a.keep, extra=extra) as node:
        web, me = Web(node.registry_api), Client(node.registry)
        lists(report, web, me)
        one_agent(report, web, me)
        poll(5, lambda: json.loads(web.call_tool("get_relay_info"))["listen_addresses"])
        tools(report, web)
        refusals(report, web)
        status, text = web.ask("/metrics")
        report.check("the metrics are served there, too", status == 200 and "# TYPE posthouse_" in str(text))
        web.connection.request("GET", "/metrics", headers={"Host": "page.example"})
        answer = web.connection.getresponse()
        report.check("but not to a page whose name leads here", answer.status == 403 and b"numeric" in answer.read())
        stats = web.get("/api/v1/stats")
        report.check("figures of the registry", stats["registry"]["local_count"] == 251, stats)
    two_relays(report, a)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
