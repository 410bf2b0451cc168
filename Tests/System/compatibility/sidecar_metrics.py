#!/usr/bin/env python3
"""The metrics of agentanycastd count what two daemons really do: connections, searches, tasks, streams, A2A and MCP."""

# /// rows
# [sidecar-metrics]
# shows = "the sidecar's metrics count what two daemons do"
# pages = true
# seconds = 60
# ///

import json
import pathlib
import re
import socket
import sys
import urllib.request

import grpc
from agentanycast._generated.agentanycast.v1 import a2a_models_pb2 as models
from agentanycast._generated.agentanycast.v1 import agent_card_pb2 as cards
from agentanycast._generated.agentanycast.v1 import node_service_pb2 as calls
from agentanycast._generated.agentanycast.v1 import streaming_pb2 as pieces
from google.protobuf.message import Message
from harness.anycast import Daemon, method
from harness.node import ROOT, Report, arguments, poll

WEB = urllib.request.build_opener(urllib.request.ProxyHandler({}))
HELLO = models.Message(role=models.MESSAGE_ROLE_USER, parts=[models.Part(text_part=models.TextPart(text="hi"))])


def free_place() -> str:
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{free.getsockname()[1]}"


class Side:
    def __init__(self, programs: str, skill: str) -> None:
        self.places = {name: free_place() for name in ("METRICS", "BRIDGE", "MCP")}
        settings = {f"{name}_LISTEN": place for name, place in self.places.items()}
        self.daemon = Daemon(
            programs,
            {**settings, "LISTEN_ADDRS": "/ip4/127.0.0.1/udp/0/quic-v1/webtransport", "ENABLE_WEBTRANSPORT": "true"},
        )
        self.channel = grpc.insecure_channel(self.daemon.calls)
        self.call("SetAgentCard", card=cards.AgentCard(name=skill, skills=[cards.Skill(id=skill)]))

    def call(self, name: str, **fields: object) -> Message:
        return method(self.channel, name)(getattr(calls, name + "Request")(**fields), timeout=30, wait_for_ready=True)

    def post(self, port: str, name: str, parameters: dict) -> None:
        body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": name, "params": parameters}).encode()
        headers = {"content-type": "application/json", "accept": "application/json"}
        WEB.open(urllib.request.Request(f"http://{self.places[port]}/", body, headers), timeout=30).read()

    def metrics(self) -> dict[str, float]:
        text = WEB.open(f"http://{self.places['METRICS']}/metrics", timeout=30).read().decode()
        lines = re.findall(r"^agentanycast_(\S+) (\S+)$", text, re.M)
        return {name.replace('"', ""): float(value) for name, value in lines}


def expect(report: Report, what: str, side: Side, wanted: dict[str, float]) -> None:
    poll(5, lambda: wanted.items() <= side.metrics().items())
    got = {name: side.metrics().get(name) for name in wanted}
    report.check(what, got == wanted, "" if got == wanted else got)


def stream(worker: Side, task: str) -> None:
    one = {"task_id": task, "artifact_id": "a"}
    request = calls.SendStreamingArtifactRequest
    chunks = [request(stream_chunk=pieces.StreamChunk(sequence=n, data=b"x" * 500, **one)) for n in range(3)]
    end = request(stream_end=pieces.StreamEnd(reason=pieces.STREAM_END_REASON_COMPLETE, **one))
    method(worker.channel, "SendStreamingArtifact")(
        iter([request(stream_start=pieces.StreamStart(**one)), *chunks, end]), timeout=30
    )


def main() -> int:
    a = arguments(__doc__)
    report = Report("sidecar metrics")
    asker, worker = Side(a.bin, "ask"), Side(a.bin, "work")
    incoming = worker.call("SubscribeIncomingTasks")
    asker.call("ConnectPeer", peer_id=worker.daemon.id, addresses=[worker.daemon.address])
    for side, way, other in ((asker, "outbound", "inbound"), (worker, "inbound", "outbound")):
        wanted = {f"connections_total{{direction={way}}}": 1, f"connections_total{{direction={other}}}": 0}
        expect(report, f"an {way} connection", side, {**wanted, "connections_by_transport{transport=webtransport}": 1})

    asker.call("GetPeerCard", peer_id=worker.daemon.id)
    asker.call("Discover", skill_id="nobody's")
    task = asker.call("SendTask", skill_id="work", message=HELLO).task.task_id
    routes = {f"route_resolutions_total{{result={name}}}": n for name, n in (("hit", 1), ("miss", 1), ("error", 0))}
    expect(report, "searches for skills", asker, routes)

    next(incoming)
    worker.call("UpdateTaskStatus", task_id=task, status=models.TASK_STATUS_WORKING)
    stream(worker, task)
    worker.call("CompleteTask", task_id=task)
    for side, flow, envelope in ((asker, "sent", "task_complete"), (worker, "received", "send_task")):
        expect(
            report,
            f"a {flow} task",
            side,
            {
                f"task_duration_seconds_count{{direction={flow}}}": 1,
                f"task_duration_seconds_bucket{{direction={flow},le=163.84}}": 1,
                f"messages_total{{type={envelope}}}": 1,
            },
        )
        seconds = side.metrics()[f"task_duration_seconds_sum{{direction={flow}}}"]
        report.check("has taken some time", 0 < seconds < 60, seconds)
    for side, flow in ((worker, "sent"), (asker, "received")):
        wanted = {f"streams_total{{direction={flow}}}": 1, f"stream_bytes_total{{direction={flow}}}": 1500}
        expect(report, f"a {flow} stream", side, wanted)

    asker.post("BRIDGE", "ListTasks", {})
    asker.post("BRIDGE", "GetTask", {"id": "absent"})
    asker.post("BRIDGE", "NoSuchMethod", {})
    wanted = {f"bridge_requests_total{{direction=inbound,status={name}}}": n for name, n in (("ok", 1), ("error", 2))}
    expect(report, "inbound A2A calls", asker, wanted)
    asker.call("SendTask", url=f"http://{worker.places['BRIDGE']}", message=HELLO)
    expect(report, "a task sent by URL", asker, {"bridge_requests_total{direction=outbound,status=ok}": 1})

    asker.post("MCP", "tools/call", {"name": "get_node_info", "arguments": {}})
    asker.post("MCP", "tools/call", {"name": "get_task_status", "arguments": {"task_id": "absent"}})
    tools = ["tool=get_node_info,status=ok", "tool=get_task_status,status=error"]
    expect(report, "calls of tools", asker, {f"mcp_tool_calls_total{{{labels}}}": 1 for labels in tools})

    worker.daemon.end()
    expect(report, "the connection's end", asker, {"connections_closed_total{direction=outbound}": 1})
    page = pathlib.Path(ROOT, "docs/compatibility/sidecar.md").read_text()
    names = {re.sub(r"_(bucket|sum|count)$", "", name.partition("{")[0]) for name in asker.metrics()}
    report.check(
        "each metric is in the manual", not (missing := [one for one in names if f"`{one}`" not in page]), missing
    )
    asker.daemon.end()
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
