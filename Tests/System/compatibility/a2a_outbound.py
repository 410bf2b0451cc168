#!/usr/bin/env python3
"""agentanycastd asks A2A servers by URL that are down, redirect, require credentials or speak only gRPC. Every
server is a mock of this test on loopback; those of gRPC use the schemas of a2a-sdk 1.4.1."""

# /// rows
# [a2a-outbound]
# shows = "agents by URL: outages, redirects, credentials, private addresses, gRPC"
# seconds = 90
# ///

import asyncio
import concurrent.futures
import http.client
import json
import os
import pathlib
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import ModuleType
from typing import Any

import agentanycast as aa
import grpc
from a2a.compat.v0_3 import a2a_v0_3_pb2 as earlier
from a2a.types import a2a_pb2 as current
from google.protobuf import json_format
from google.protobuf.message import Message
from harness.certificates import certificates
from harness.node import Report, _die_with_parent, arguments, poll

Json = dict[str, Any]
NUMBER = 1234567890123456789
PARTS = [{"text": "ok"}, {"data": [NUMBER]}]

# An MCP server whose tool is done in its second round, and tells what it got.
TOOL = """
import json, sys
for line in sys.stdin:
    call = json.loads(line)
    if call["method"] == "tools/call" and call["params"].get("requestState") != "2":
        result = {"resultType": "input_required", "requestState": "2"}
    elif call["method"] == "tools/call":
        result = {"content": [{"type": "text", "text": "got %r;" % call["params"]["arguments"]["n"]}]}
    else:
        result = {"tools": [{"name": "echo", "inputSchema": {"type": "object"}}]}
    if "id" in call:
        print(json.dumps({"jsonrpc": "2.0", "id": call["id"], "result": result}), flush=True)
"""


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as free:
        return free.getsockname()[1]


class Server:
    """An agent's server of A2A 1.0. `routes` replaces its answer at a path with (status, fields, body)."""

    def __init__(self, **interface: str) -> None:
        self.port, self.state, self.routes, self.seen = free_port(), "COMPLETED", {}, []
        self.url = f"http://127.0.0.1:{self.port}"
        self.interface = {"url": self.url + "/rpc", "protocolBinding": "JSONRPC", "protocolVersion": "1.0", **interface}
        self.start()

    def start(self) -> None:
        owner = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                body = self.rfile.read(int(self.headers.get("content-length", 0)))
                call = json.loads(body or "{}")
                owner.seen.append((self.headers["authorization"], call))
                status, fields, value = owner.routes.get(self.path) or (200, {}, owner.answer(call))
                body = json.dumps(value).encode()
                self.send_response(status)
                for name, text in {"content-length": str(len(body)), **fields}.items():
                    self.send_header(name, text)
                self.end_headers()
                self.wfile.write(body)

            do_POST = do_GET

            def log_message(self, *_: object) -> None:
                pass

        self.http = ThreadingHTTPServer(("127.0.0.1", self.port), Handler)
        threading.Thread(target=self.http.serve_forever, args=(0.02,), daemon=True).start()

    def stop(self) -> None:
        self.http.shutdown()
        self.http.server_close()

    def answer(self, call: Json) -> Json:
        if not call:
            return {"name": "mock", "supportedInterfaces": [self.interface]}
        task = {"id": "t", "status": {"state": "TASK_STATE_" + self.state}, "artifacts": [{"parts": PARTS}]}
        return {
            "jsonrpc": "2.0",
            "id": call["id"],
            "result": {"task": task} if call["method"] == "SendMessage" else task,
        }

    def messages(self) -> list[Json]:
        return [call["params"] for _, call in self.seen if call.get("method") == "SendMessage"]


class Daemon:
    """agentanycastd, spoken to over its MCP port."""

    def __init__(self, program: str, home: str, **settings: str) -> None:
        self.program, self.home, self.port = program, home, free_port()
        settings = {"ENABLE_MDNS": "false", "LISTEN_ADDRS": "/ip4/127.0.0.1/tcp/0", **settings}
        self.environment = {**os.environ, "HOME": home, **{"AGENTANYCAST_" + k: v for k, v in settings.items()}}
        os.makedirs(home)

    def __enter__(self) -> "Daemon":
        log = pathlib.Path(self.home, "log")
        with log.open("w") as output:
            command = [self.program, f"--mcp-listen=127.0.0.1:{self.port}"]
            self.process = subprocess.Popen(
                command, env=self.environment, stdout=output, stderr=output, preexec_fn=_die_with_parent
            )
        assert poll(20, lambda: '"serving"' in log.read_text()), log.read_text()
        return self

    def __exit__(self, *_: object) -> None:
        self.process.terminate()
        self.process.wait(20)

    def tool(self, name: str, fields: Json | None = None, **given: str) -> Json:
        call = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": name, "arguments": given}}
        head = {"content-type": "application/json", "accept": "application/json, text/event-stream", **(fields or {})}
        link = http.client.HTTPConnection("127.0.0.1", self.port, timeout=30)
        link.request("POST", "/mcp", json.dumps(call), head)
        result = json.load(link.getresponse())["result"]
        link.close()
        text = result["content"][0]["text"]
        return {"status": "REFUSED", "message": text} if result.get("isError") else json.loads(text)

    def status(self, task: Json) -> Json:
        return self.tool("get_task_status", task_id=task["task_id"]) if "task_id" in task else task

    def end(self, task: Json) -> Json:
        poll(20, lambda: self.status(task)["status"] not in ("SUBMITTED", "WORKING"))
        return self.status(task)

    def send(self, target: str, message: str = "hello", fields: Json | None = None) -> Json:
        return self.tool("send_task", fields, target=target, message=message)

    def ask(self, target: str, message: str = "hello", fields: Json | None = None) -> Json:
        return self.end(self.send(target, message, fields))


def done(task: Json) -> bool:
    return task["status"] == "COMPLETED"


def refused(task: Json, words: str) -> bool:
    return task["status"] in ("REFUSED", "FAILED") and words in task["message"]


def outages(report: Report, program: str, home: str) -> None:
    server, daemon = Server(), Daemon(program, home + "/outages")
    server.state = "WORKING"
    with daemon:
        first = daemon.send(server.url)
        assert poll(10, lambda: daemon.status(first)["status"] == "WORKING")
        server.stop()
        second = daemon.send(server.url)
        # Between two attempts to send it.
        time.sleep(2.4)
    with daemon:
        time.sleep(11)
        states = [daemon.status(task)["status"] for task in (first, second)]
        report.check("tasks wait for a server that is down, over a restart", states == ["WORKING", "SUBMITTED"], states)
        server.state = "COMPLETED"
        server.start()
        ends = [daemon.end(task) for task in (first, second)]
        report.check("they end when it is back", all(map(done, ends)), ends)
        report.check("each was sent once", len(server.messages()) == 2, len(server.messages()))
        report.check("the result is unchanged", ends[0]["artifacts"][0]["parts"] == ["ok", [NUMBER]])
    with Daemon(program, home + "/short", OFFLINE_QUEUE_TTL="1s") as daemon:
        server.routes["/rpc"] = (503, {}, {})
        got = daemon.ask(server.url)
        report.check("the wait ends with offline_queue_ttl", refused(got, "offline_queue_ttl"), got)
        server.stop()
        got = daemon.ask(server.url + "/new")
        report.check("a card that was never reached is named", refused(got, "card at " + server.url), got)


def addresses(report: Report, program: str, home: str) -> None:
    card = "/.well-known/agent-card.json"
    front, listed, inner = Server(), Server(), Server()
    token = pathlib.Path(home, "token")
    token.write_text("first\n")
    settings = {"OUTBOUND_CREDENTIALS": f"{front.url}={token}", "OUTBOUND_PRIVATE_HOSTS": f"127.0.0.1:{listed.port}"}
    with Daemon(program, home + "/addresses", **settings) as daemon:
        front.routes = {card: (301, {"location": "/moved"}, {}), "/rpc": (307, {"location": "rpc/"}, {})}
        report.check("redirects within the origin are followed", done(daemon.ask(front.url)))
        report.check("each request has the origin's token", {one for one, _ in front.seen} == {"Bearer first"})
        token.write_text("second")
        front.routes = {card: (302, {"location": listed.url + card}, {})}
        report.check("so is one to a listed private address", done(daemon.ask(front.url)))
        report.check("a replaced token is used", front.seen[-1][0] == "Bearer second")
        report.check("no token follows a redirect", {one for one, _ in listed.seen} == {None})
        for path, status in [(card, 302), ("/rpc", 307)]:
            front.routes = {
                path: (status, {"location": inner.url + path}, {}),
                "/.well-known/agent.json": (404, {}, {}),
            }
            got = daemon.ask(front.url)
            report.check(f"a redirect of {path} to another private address is named", refused(got, inner.url), got)
        front.routes = {card: (302, {"location": card}, {}), "/.well-known/agent.json": (404, {}, {})}
        report.check("so is a loop", refused(daemon.ask(front.url), "more than 5 redirects"))
        front.routes, front.interface["url"] = {}, inner.url
        report.check("and such an address in a card", refused(daemon.ask(front.url), "outbound.private_hosts"))
        # The second is a name for the daemon, which the system's resolver turns into 127.0.0.1.
        for url in [inner.url, f"http://2130706433:{inner.port}"]:
            got = daemon.ask(url, fields={"x-forwarded-for": "192.0.2.1"})
            report.check(f"a remote caller does not reach {url}", refused(got, "private address"), got)
        report.check("that server has heard nothing", inner.seen == [], inner.seen)
        report.check("a local caller reaches it", done(daemon.ask(inner.url)))
    with Daemon(program, home + "/hosts", OUTBOUND_HOSTS=f"127.0.0.1:{listed.port}") as daemon:
        report.check("with outbound.hosts, a listed server is called", done(daemon.ask(listed.url)))
        for target in [inner.url, f"did:web:127.0.0.1%3A{inner.port}"]:
            report.check(f"and not {target}", refused(daemon.ask(target), "outbound.hosts"))


def grpc_server(
    schema: ModuleType, seen: list[object], credentials: grpc.ServerCredentials | None
) -> tuple[grpc.Server, int]:
    """Answers SendMessage with a task that works, and GetTask with its end."""

    def task(state: str) -> Message:
        value = {"id": "t", "status": {"state": state}, "artifacts": [{"parts": [{"text": "by gRPC"}]}]}
        return json_format.ParseDict(value, schema.Task())

    def method(kind: type[Message], answer: Message) -> grpc.RpcMethodHandler:
        def call(request: Message, context: grpc.ServicerContext) -> bytes:
            seen.append((json_format.MessageToDict(request), dict(context.invocation_metadata()).get("x-api-key")))
            return answer.SerializeToString()

        return grpc.unary_unary_rpc_method_handler(call, kind.FromString)

    methods = {
        "SendMessage": method(schema.SendMessageRequest, schema.SendMessageResponse(task=task("TASK_STATE_WORKING"))),
        "GetTask": method(schema.GetTaskRequest, task("TASK_STATE_COMPLETED")),
    }
    service = grpc.method_handlers_generic_handler(schema.DESCRIPTOR.package + ".A2AService", methods)
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(2), [service])
    place = "127.0.0.1:0"
    port = server.add_secure_port(place, credentials) if credentials else server.add_insecure_port(place)
    server.start()
    return server, port


def over_grpc(report: Report, program: str, home: str) -> None:
    authority, certificate, key = certificates(home)
    tls = grpc.ssl_server_credentials([(pathlib.Path(key).read_bytes(), pathlib.Path(certificate).read_bytes())])
    pathlib.Path(home, "api-key").write_text("X-API-Key: abc\n")
    for version, schema, credentials, names in [
        ("1.0", current, tls, {"tenant": "billing", "id": "t"}),
        ("0.3", earlier, None, {"name": "tasks/t"}),
    ]:
        seen = []
        server, port = grpc_server(schema, seen, credentials)
        origin = f"{'https' if credentials else 'http'}://127.0.0.1:{port}"
        url = origin if credentials else f"0.0.0.0:{port}"
        front = Server(url=url, protocolBinding="GRPC", protocolVersion=version, tenant="billing")
        settings = {"OUTBOUND_PRIVATE_HOSTS": "127.0.0.0/8", "OUTBOUND_CREDENTIALS": f"{origin}={home}/api-key"}
        daemon = Daemon(program, f"{home}/grpc-{version}", **settings)
        daemon.environment["SSL_CERT_FILE"] = authority
        with daemon:
            got = daemon.ask(front.url)
            report.check(f"gRPC {version} at {url}: the result arrives", got.get("response_text") == "by gRPC", got)
            report.check("with the task's name and the credential", seen[-1:] == [(names, "abc")], seen)
            server.stop(0).wait()
            task = daemon.send(front.url)
            time.sleep(0.5)
            report.check("a task waits while it is down", daemon.status(task)["status"] == "SUBMITTED")


def tools(report: Report, program: str, home: str) -> None:
    pathlib.Path(home, "tool.py").write_text(TOOL)
    with Daemon(program, home + "/tools", MCP_PROXY=f"{sys.executable} {home}/tool.py") as daemon:
        assert poll(20, lambda: daemon.tool("get_agent_card").get("skills"))
        own = daemon.tool("get_node_info")["did_key"]
        got = daemon.ask(own, json.dumps({"n": NUMBER**2}))
        report.check("a tool is called until it is done, with its integers", f"got {NUMBER**2};" in str(got), got)


async def with_sdk(report: Report, program: str, home: str) -> None:
    server = Server(tenant="billing")
    os.environ.update(HOME=home, AGENTANYCAST_LISTEN_ADDRS="/ip4/127.0.0.1/tcp/0", AGENTANYCAST_ENABLE_MDNS="false")
    async with aa.Node(card=aa.AgentCard(name="asker"), home=f"{home}/sdk", daemon_path=program) as node:
        message = aa.Message(role="user", parts=[aa.Part(text="a", metadata={"b": "c"})])
        await (await node.send_task(message, url=server.url, metadata={"d": "e"})).wait(10)
        (sent,) = server.messages()
        got = (sent["message"]["parts"], sent["metadata"], sent["tenant"])
        want = ([{"text": "a", "metadata": {"b": "c"}}], {"d": "e"}, "billing")
        report.check("the SDK's metadata and the card's tenant arrive", got == want, got)
        try:
            await node.send_task(aa.Message(role="user", parts=[aa.Part(data={"a": 1})]), url=server.url)
            got = "sent"
        except Exception as error:
            got = str(error)
        report.check("a part whose data the SDK has dropped is refused", "no content" in got, got)


def main() -> int:
    a = arguments(__doc__ or "")
    report = Report("a2a-outbound")
    program = str(pathlib.Path(a.bin).resolve() / "agentanycastd")
    home = tempfile.mkdtemp(prefix="a2a-", dir="/tmp")  # short: a socket's path has 107 bytes
    try:
        for part in (outages, addresses, over_grpc, tools):
            part(report, program, home)
        asyncio.run(with_sdk(report, program, home))
    finally:
        if not a.keep:
            shutil.rmtree(home, ignore_errors=True)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
