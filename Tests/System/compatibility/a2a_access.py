#!/usr/bin/env python3
"""The A2A and MCP ports of agentanycastd with TLS and bearer tokens. The official clients (a2a-sdk over JSON-RPC,
HTTP+JSON and gRPC, in 1.0 and 0.3; mcp) call as two callers, of whom the second sees nothing of the first."""

# /// rows
# [a2a-access]
# shows = "TLS and tokens on the A2A and MCP ports; callers stay apart"
# seconds = 120
# ///

import asyncio
import contextlib
import hashlib
import json
import pathlib
import secrets
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import uuid
from collections.abc import AsyncIterator, Awaitable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import grpc
import httpx
from a2a.client import ClientConfig, ClientFactory
from a2a.client.auth import AuthInterceptor, CredentialService
from a2a.client.card_resolver import A2ACardResolver
from a2a.client.client import Client
from a2a.types import a2a_pb2 as t
from agentanycast._generated.agentanycast.v1 import a2a_models_pb2 as models
from agentanycast._generated.agentanycast.v1 import agent_card_pb2 as cards
from agentanycast._generated.agentanycast.v1 import node_service_pb2 as calls
from harness.anycast import Daemon, method
from harness.certificates import certificates
from harness.node import Report, arguments, poll
from mcp import ClientSession
from mcp.client.streamable_http import streamable_http_client

ALICE, BOB = secrets.token_urlsafe(), secrets.token_urlsafe()
SECRETS = {"token": "token-of-the-webhook", "credentials": "credentials-of-the-webhook"}


def free_place() -> str:
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{free.getsockname()[1]}"


class Webhook(BaseHTTPRequestHandler):
    heard: list[tuple[str, str]] = []

    def log_message(self, *_: object) -> None:
        pass

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["content-length"]))
        Webhook.heard.append((self.headers["x-a2a-notification-token"], self.headers["authorization"]))
        self.send_response(204)
        self.end_headers()


class Token(CredentialService):
    def __init__(self, token: str | None) -> None:
        self.token = token

    async def get_credentials(self, security_scheme_name: str, context: object) -> str | None:
        return self.token


class Site:
    """A daemon with both ports, its files, and an agent that asks back once and then completes."""

    def __init__(self, programs: str, folder: str, webhook: str) -> None:
        self.folder, self.webhook = folder, f"http://{webhook}/"
        self.authority, certificate, key = certificates(folder)
        self.tokens = pathlib.Path(folder, "tokens")
        self.tokens.write_text(f"# callers\nalice {ALICE}\nbob sha256:{hashlib.sha256(BOB.encode()).hexdigest()}\n")
        self.a2a, self.mcp = free_place(), free_place()
        files = {"TLS_CERT": certificate, "TLS_KEY": key, "TOKENS_FILE": str(self.tokens)}
        settings = {f"{table}_{name}": path for table in ("BRIDGE", "MCP") for name, path in files.items()}
        settings |= {"BRIDGE_LISTEN": self.a2a, "MCP_LISTEN": self.mcp, "BRIDGE_WEBHOOKS": webhook}
        self.daemon = Daemon(programs, settings)
        self.contexts: list[str] = []

    def web(self, token: str | None = None) -> httpx.AsyncClient:
        headers = {"authorization": "Bearer " + token} if token else {}
        trust = ssl.create_default_context(cafile=self.authority)
        return httpx.AsyncClient(verify=trust, headers=headers, trust_env=False, timeout=30)

    def channel(self, place: str) -> grpc.aio.Channel:
        return grpc.aio.secure_channel(place, grpc.ssl_channel_credentials(pathlib.Path(self.authority).read_bytes()))

    @contextlib.asynccontextmanager
    async def agent(self) -> AsyncIterator[None]:
        async with grpc.aio.insecure_channel(self.daemon.calls) as channel:
            card = cards.AgentCard(name="guarded", skills=[cards.Skill(id="echo")])
            await method(channel, "SetAgentCard")(calls.SetAgentCardRequest(card=card), wait_for_ready=True)
            work = asyncio.create_task(self.serve(channel))
            yield
            work.cancel()

    async def serve(self, channel: grpc.aio.Channel) -> None:
        async for event in method(channel, "SubscribeIncomingTasks")(calls.SubscribeIncomingTasksRequest()):
            task = event.task
            self.contexts.append(task.context_id)
            status = models.TASK_STATUS_INPUT_REQUIRED
            if len(task.messages) == 1:
                await method(channel, "UpdateTaskStatus")(
                    calls.UpdateTaskStatusRequest(task_id=task.task_id, status=status)
                )
            else:
                done = [models.Artifact(artifact_id="1", parts=task.messages[-1].parts)]
                await method(channel, "CompleteTask")(calls.CompleteTaskRequest(task_id=task.task_id, artifacts=done))


def client(site: Site, card: t.AgentCard, web: httpx.AsyncClient, way: tuple[str, str], token: str | None) -> Client:
    """The official client on one binding and version. It sends its token only if the card asks for one."""
    own = t.AgentCard()
    own.CopyFrom(card)
    del own.supported_interfaces[:]
    own.supported_interfaces.extend(
        one for one in card.supported_interfaces if (one.protocol_binding, one.protocol_version) == way
    )
    settings = ClientConfig(httpx_client=web, supported_protocol_bindings=[way[0]], grpc_channel_factory=site.channel)
    return ClientFactory(settings).create(own, [AuthInterceptor(Token(token))])


async def send(caller: Client, message_id: str = "", **fields: object) -> t.Task:
    message = t.Message(
        message_id=message_id or str(uuid.uuid4()), role=t.ROLE_USER, parts=[t.Part(text="hi")], **fields
    )
    events = [event async for event in caller.send_message(t.SendMessageRequest(message=message))]
    return await caller.get_task(t.GetTaskRequest(id=events[0].task.id))


async def outcome(call: Awaitable) -> str:
    try:
        return f"answered: {await call}"
    except Exception as error:
        return f"{type(error).__name__}: {error}"


async def intrusions(caller: Client, task: str, webhook: str) -> list[str]:
    """The outcome of every call that names a task."""
    hook = {"task_id": task, "id": "one"}
    tries = [
        caller.get_task(t.GetTaskRequest(id=task)),
        caller.cancel_task(t.CancelTaskRequest(id=task)),
        anext(caller.subscribe(t.SubscribeToTaskRequest(id=task))),
        send(caller, task_id=task),
        caller.create_task_push_notification_config(t.TaskPushNotificationConfig(url=webhook, **hook)),
        caller.get_task_push_notification_config(t.GetTaskPushNotificationConfigRequest(**hook)),
        caller.list_task_push_notification_configs(t.ListTaskPushNotificationConfigsRequest(task_id=task)),
        caller.delete_task_push_notification_config(t.DeleteTaskPushNotificationConfigRequest(**hook)),
    ]
    return [await outcome(one) for one in tries]


async def two_callers(report: Report, site: Site, card: t.AgentCard, way: tuple[str, str]) -> None:
    def check(what: str, condition: object, detail: object = "") -> None:
        report.check(f"{way[0]} {way[1]}: {what}", condition, "" if condition else detail)

    async with site.web() as web:
        alice, bob, nobody, guesser = (client(site, card, web, way, one) for one in (ALICE, BOB, None, "x" * 40))
        for name, stranger in (("no token", nobody), ("a wrong token", guesser)):
            got = await outcome(send(stranger))
            check(f"{name} is refused", "401" in got or "UNAUTHENTICATED" in got, got)
        same = {"message_id": str(uuid.uuid4()), "context_id": str(uuid.uuid4())}
        task = await send(alice, **same)
        check("the first caller has a task", task.status.state == t.TASK_STATE_INPUT_REQUIRED, task)
        login = t.AuthenticationInfo(scheme="Bearer", credentials=SECRETS["credentials"])
        hook = t.TaskPushNotificationConfig(
            task_id=task.id, id="one", url=site.webhook, token=SECRETS["token"], authentication=login
        )
        made = await alice.create_task_push_notification_config(hook)
        got = await alice.get_task_push_notification_config(
            t.GetTaskPushNotificationConfigRequest(task_id=task.id, id="one")
        )
        listed = await alice.list_task_push_notification_configs(
            t.ListTaskPushNotificationConfigsRequest(task_id=task.id)
        )
        check(
            "it reads its webhook without the secrets",
            got.url == listed.configs[0].url == site.webhook
            and SECRETS["credentials"] not in f"{made}{got}{listed}"
            and SECRETS["token"] not in f"{got}{listed}",
            (made, got, listed),
        )
        foreign, absent = await intrusions(bob, task.id, site.webhook), await intrusions(bob, "absent", site.webhook)
        check(
            "to the second caller the task is like one that does not exist",
            [one.replace(task.id, "absent") for one in foreign] == absent
            and not any(one.startswith("answered") for one in foreign),
            (foreign, absent),
        )
        other = await send(bob, **same)
        check("the same message of the second caller is another task", other.id != task.id, other)
        contexts = [f"{name}/{same['context_id']}" for name in ("alice", "bob")]
        check(
            "the agent gets a context for each, and the callers keep theirs",
            site.contexts[-2:] == contexts and task.context_id == other.context_id == same["context_id"],
            site.contexts[-2:],
        )
        if way[1] == "1.0":
            page = await bob.list_tasks(t.ListTasksRequest(context_id=same["context_id"]))
            check("it lists only its own", [one.id for one in page.tasks] == [other.id] and page.total_size == 1, page)
            got = await outcome(send(bob, reference_task_ids=[task.id]))
            check("it cannot refer to the first caller's task", got.startswith("TaskNotFound"), got)
        Webhook.heard.clear()
        done = await send(alice, task_id=task.id, reference_task_ids=[task.id])
        check("the first caller completes its task", done.status.state == t.TASK_STATE_COMPLETED, done)
        wanted = (SECRETS["token"], "Bearer " + SECRETS["credentials"])
        heard = await asyncio.to_thread(poll, 5, lambda: wanted in Webhook.heard)
        check("its webhook is called with the secrets", heard, Webhook.heard)


async def tool(site: Site, token: str, name: str, **given: str) -> str:
    async with (
        site.web(token) as web,
        streamable_http_client(f"https://{site.mcp}/mcp", http_client=web) as (reader, writer, _),
        ClientSession(reader, writer) as session,
    ):
        await session.initialize()
        return (await session.call_tool(name, given)).content[0].text


async def tools(report: Report, site: Site) -> str:
    """Returns a task of the first caller."""
    async with site.web() as web:
        answer = await web.post(f"https://{site.mcp}/mcp", json={"jsonrpc": "2.0", "id": 1, "method": "tools/list"})
    challenge = answer.headers.get("www-authenticate", "")
    report.check("MCP: no token is refused", answer.status_code == 401 and challenge.startswith("Bearer"), challenge)
    task = json.loads(await tool(site, ALICE, "send_task", target=site.daemon.id, message="hi"))["task_id"]
    got = await tool(site, ALICE, "get_task_status", task_id=task)
    report.check("MCP: a caller reads its task", f'"task_id":"{task}"' in got, got)
    got = [await tool(site, BOB, "get_task_status", task_id=one) for one in (task, task.rpartition(".")[0])]
    report.check("MCP: another caller does not", all(one.startswith("no such task") for one in got), got)
    return task


def unfinished_body(site: Site) -> bytes:
    """Sends the start of a large request without a token, and returns the status line."""
    host, port = site.a2a.split(":")
    trust = ssl.create_default_context(cafile=site.authority)
    with trust.wrap_socket(socket.create_connection((host, int(port)), 5), server_hostname=host) as link:
        link.sendall(b"POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 8000000\r\n\r\n" + b" " * 70_000)
        return link.recv(100).partition(b"\r\n")[0]


def unfinished_body_over_http2(site: Site) -> bytes:
    """The same with curl, whose upload has no end: a server that reads on answers 413."""
    command = ["curl", "--silent", "--include", "--no-buffer", "--http2", "--noproxy", "*", "--max-time", "5"]
    command += ["--cacert", site.authority, "--request", "POST", "--upload-file", "-", f"https://{site.mcp}/mcp"]
    with open("/dev/zero", "rb") as zeros:
        return subprocess.run(command, stdin=zeros, capture_output=True).stdout.partition(b"\r\n")[0]


async def files(report: Report, site: Site) -> None:
    """Tokens and the certificate change while the daemon runs."""

    async def status(token: str) -> int:
        with contextlib.suppress(httpx.ConnectError):
            async with site.web(token) as web:
                return (await web.get(f"https://{site.a2a}/tasks", headers={"host": "agent.example.com"})).status_code
        return 0

    async def becomes(token: str, wanted: int) -> bool:
        for _ in range(100):
            if await status(token) == wanted:
                return True
            await asyncio.sleep(0.1)
        return False

    report.check("a caller may come by a public name", await status(BOB) == 200)
    site.tokens.write_text(f"alice {ALICE}\n")
    certificates(site.folder)
    report.check("a renewed certificate is shown, and a removed token is refused", await becomes(BOB, 401))
    site.tokens.write_text("alice short\n")
    logged = await asyncio.to_thread(poll, 10, lambda: "tokens:1: a token has at least" in site.daemon.log())
    report.check("a broken file is logged, and the earlier tokens stay", logged and await status(ALICE) == 200)
    site.daemon.kill()
    refused = subprocess.run([site.daemon.program], env=site.daemon.environment, capture_output=True, timeout=30)
    said = refused.stderr.decode()
    report.check("the daemon does not start with it", refused.returncode and "bridge.tokens_file" in said, said)
    site.tokens.write_text(f"alice {ALICE}\n")
    site.daemon.start()
    site.daemon.serves()


async def run(report: Report, site: Site) -> None:
    async with site.agent(), site.web() as web:
        url = f"https://{site.a2a}"
        for version in ("0.3", "1.0"):
            card = await A2ACardResolver(web, url).get_agent_card(http_kwargs={"headers": {"a2a-version": version}})
            scheme = card.security_schemes["bearer"].http_auth_security_scheme.scheme
            report.check(
                f"the card of {version} is public, and names https and the bearer scheme",
                scheme.lower() == "bearer"
                and list(card.security_requirements[0].schemes) == ["bearer"]
                and card.supported_interfaces[0].url == url + "/",
            )
        for binding in ("JSONRPC", "HTTP+JSON", "GRPC"):
            for version in ("1.0", "0.3"):
                await two_callers(report, site, card, (binding, version))
        got = await outcome(web.get(f"http://{site.a2a}/.well-known/agent-card.json"))
        report.check("plain HTTP gets no card", "200" not in got, got)
        got = await asyncio.to_thread(unfinished_body, site)
        report.check("a large request without a token is refused before its end", b" 401 " in got, got)
        got = await asyncio.to_thread(unfinished_body_over_http2, site)
        report.check("MCP: the same over HTTP/2", got.startswith(b"HTTP/2 401"), got)
        task = await tools(report, site)
    await files(report, site)
    got = await tool(site, ALICE, "get_task_status", task_id=task)
    report.check("MCP: a caller reads its task after a restart", f'"task_id":"{task}"' in got, got)
    report.check("no token is in the log", not any(one in site.daemon.log() for one in (ALICE, BOB, *SECRETS.values())))


def main() -> int:
    a = arguments(__doc__ or "")
    report = Report("a2a access")
    with ThreadingHTTPServer(("127.0.0.1", 0), Webhook) as hooks, tempfile.TemporaryDirectory() as folder:
        threading.Thread(target=hooks.serve_forever, daemon=True).start()
        site = Site(a.bin, folder, f"127.0.0.1:{hooks.server_port}")
        try:
            asyncio.run(asyncio.wait_for(run(report, site), 100))
        finally:
            site.daemon.end()
            hooks.shutdown()
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
