#!/usr/bin/env python3
"""A2A in both directions: the official client (a2a-sdk 1.4.1) asks an agent behind agentanycastd over JSON-RPC,
HTTP+JSON and gRPC, in 1.0 and 0.3; and an agent of the published agentanycast 0.7.3 asks others by URL."""

# /// rows
# [a2a]
# shows = "a2a-sdk 1.4.1 on all bindings, 1.0 and 0.3; agents asked by URL"
# seconds = 60
# ///

import asyncio
import concurrent.futures
import contextlib
import http.client
import importlib.util
import json
import os
import pathlib
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from harness.node import Report, _die_with_parent, arguments, poll

if importlib.util.find_spec("a2a") is None or importlib.util.find_spec("agentanycast") is None:
    sys.exit("a2a-sdk or agentanycast is not installed (ops/dev/setup)")

import agentanycast as aa  # noqa: E402
import grpc  # noqa: E402
import httpx  # noqa: E402
from a2a.client import ClientConfig, ClientFactory  # noqa: E402
from a2a.client.card_resolver import A2ACardResolver  # noqa: E402
from a2a.client.client import Client  # noqa: E402
from a2a.compat.v0_3 import types as types_v03  # noqa: E402
from a2a.types import a2a_pb2 as t  # noqa: E402
from a2a.utils import errors  # noqa: E402
from google.protobuf import json_format  # noqa: E402

BINDINGS = ["JSONRPC", "HTTP+JSON", "GRPC"]


def free_place() -> str:
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{free.getsockname()[1]}"


class Mock(BaseHTTPRequestHandler):
    """Takes webhooks; and is an agent's server without a card that knows one method only, or answers no HTTP at all."""

    hooks: list[tuple[str, dict[str, object]]] = []
    calls: list[str] = []

    def log_message(self, *_: object) -> None:
        pass

    def say(self, status: int, value: object) -> None:
        body = json.dumps(value).encode()
        self.send_response(status)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self) -> None:
        if self.path.startswith("/broken"):
            self.wfile.write(b"no HTTP\r\n\r\n")
            return
        self.say(404, {})

    def do_POST(self) -> None:
        call = json.loads(self.rfile.read(int(self.headers["content-length"])))
        if self.path == "/hook":
            Mock.hooks.append((self.headers["x-a2a-notification-token"], call))
            return self.say(200, {})
        Mock.calls.append(call["method"])
        if call["method"] != "tasks/send":
            return self.say(200, {"jsonrpc": "2.0", "id": call["id"], "error": {"code": -32601, "message": "no"}})
        words = call["params"]["message"]["parts"][0]["text"]
        artifact = {"artifact_id": "1", "name": "a", "parts": [{"type": "text", "text": "old " + words}]}
        task = {"id": "7", "status": "completed", "artifacts": [artifact]}
        return self.say(200, {"jsonrpc": "2.0", "id": call["id"], "result": task})


class Caller:
    """The official client on one binding, in one version."""

    def __init__(self, report: Report, card: t.AgentCard, web: httpx.AsyncClient, binding: str, version: str) -> None:
        self.report, self.binding, self.version = report, binding, version
        self.card = t.AgentCard()
        self.card.CopyFrom(card)
        del self.card.supported_interfaces[:]
        self.card.supported_interfaces.extend(
            i for i in card.supported_interfaces if (i.protocol_binding, i.protocol_version) == (binding, version)
        )
        self.web = web
        # Another server of this test.
        self.strange = f"http://{card.supported_interfaces[0].url.split('/')[2]}/hook"
        self.one, self.many = self.client(False), self.client(True)

    def client(self, streams: bool) -> Client:
        settings = ClientConfig(
            httpx_client=self.web,
            streaming=streams,
            supported_protocol_bindings=[self.binding],
            grpc_channel_factory=grpc.aio.insecure_channel,
        )
        return ClientFactory(settings).create(self.card)

    def check(self, what: str, condition: object, detail: object = "") -> None:
        self.report.check(f"{self.binding} {self.version}: {what}", condition, "" if condition else detail)

    @staticmethod
    def request(kind: str, **fields: str) -> t.SendMessageRequest:
        parts = [t.Part(text="hi")]
        return t.SendMessageRequest(
            message=t.Message(message_id=f"{kind}-{uuid.uuid4()}", role=t.ROLE_USER, parts=parts, **fields)
        )

    async def send(self, kind: str, **fields: str) -> t.StreamResponse:
        return [event async for event in self.one.send_message(self.request(kind, **fields))][-1]

    async def refusal(self, call: object) -> str:
        try:
            await call  # type: ignore[misc]
        except errors.A2AError as error:
            return type(error).__name__
        return "nothing"

    async def run(self, hook: str) -> None:
        done = (await self.send("complete")).task
        self.check("a message becomes a task with its result", done.artifacts[0].parts[0].text == "hi", done)
        again = await self.one.get_task(t.GetTaskRequest(id=done.id))
        self.check("which can be asked for", again.artifacts == done.artifacts and len(again.history) == 1, again)
        for what, call, want in [
            ("an ended task is not canceled", self.one.cancel_task(t.CancelTaskRequest(id=done.id)), "NotCancelable"),
            ("nor one that nobody knows", self.one.cancel_task(t.CancelTaskRequest(id="nope")), "NotFound"),
            ("nor goes it on", self.send("more", task_id=done.id), "UnsupportedOperation"),
            ("a strange id begins no task", self.send("more", task_id="nope"), "TaskNotFound"),
        ]:
            got = await self.refusal(call)
            self.check(what, want in got, got)
        answer = await self.send("message-response")
        self.check("words alone need no task", answer.message.parts[0].text == "Direct message response", answer)
        await self.stream()
        await self.ask(hook)

    async def stream(self) -> None:
        events = [event async for event in self.many.send_message(self.request("chunked"))]
        text = "".join(e.artifact_update.artifact.parts[0].text for e in events if e.HasField("artifact_update"))
        self.check("a stream begins with the task", events[0].HasField("task"), events[0])
        self.check("its pieces come in order, with whole letters", text == "once upon a tíme", text)
        self.check("and it ends with the task", events[-1].status_update.status.state == t.TASK_STATE_COMPLETED, events)

    async def ask(self, hook: str) -> None:
        """A question to the caller, and a webhook that hears of the answer."""
        asked = (await self.send("input-required")).task
        status = asked.status
        self.check("the agent asks back", status.state == t.TASK_STATE_INPUT_REQUIRED, asked)
        self.check("and says what", status.message.parts[0].text == "What else?", asked)
        token = str(uuid.uuid4())
        setting = t.TaskPushNotificationConfig(task_id=asked.id, id="one", url=hook, token=token)
        made = await self.one.create_task_push_notification_config(setting)
        self.check("a webhook is set", made.url == hook, made)
        setting.url = self.strange
        got = await self.refusal(self.one.create_task_push_notification_config(setting))
        self.check("but at no server that the operator has not named", got != "nothing", got)
        got = await self.refusal(self.send("more", task_id=asked.id, context_id="another"))
        self.check("the answer stays in its context", "InvalidParams" in got, got)
        done = (await self.send("more", task_id=asked.id)).task
        self.check("the answer goes on with the task", done.artifacts[0].parts[0].text == "you said: hi", done)
        heard = await asyncio.to_thread(poll, 5, lambda: any(one == token for one, _ in Mock.hooks))
        self.check("the webhook hears of it", heard, Mock.hooks[-3:])


async def followers(report: Report, first: Caller, second: Caller) -> None:
    """Two callers follow a task over different bindings."""
    request = Caller.request("working")
    request.configuration.return_immediately = True
    task = [event async for event in first.one.send_message(request)][-1].task

    follows = [asyncio.Event(), asyncio.Event()]

    async def follow(caller: Caller, begun: asyncio.Event) -> list[tuple[str, str]]:
        seen = []
        async for event in caller.many.subscribe(t.SubscribeToTaskRequest(id=task.id)):
            kind = event.WhichOneof("payload")
            state = event.task.status.state if kind == "task" else event.status_update.status.state
            seen.append((kind, t.TaskState.Name(state) if kind != "artifact_update" else ""))
            begun.set()
        return seen

    while (await first.one.get_task(t.GetTaskRequest(id=task.id))).status.state != t.TASK_STATE_WORKING:
        await asyncio.sleep(0.02)
    reading = [asyncio.create_task(follow(*one)) for one in zip((first, second), follows, strict=True)]
    for begun in follows:
        await begun.wait()
    listed = await first.one.list_tasks(t.ListTasksRequest(status=t.TASK_STATE_WORKING, page_size=1))
    report.check("ListTasks finds it by its state", [one.id for one in listed.tasks] == [task.id], listed)
    await first.one.cancel_task(t.CancelTaskRequest(id=task.id))
    seen = await asyncio.gather(*reading)
    want = [("task", "TASK_STATE_WORKING"), ("status_update", "TASK_STATE_CANCELED")]
    report.check("two followers see the same, to the end", seen == [want, want], seen)


async def inward(report: Report, url: str, hook: str) -> None:
    async with httpx.AsyncClient(timeout=20) as web:
        card = await A2ACardResolver(web, url).get_agent_card()
        callers = [Caller(report, card, web, binding, version) for version in ("1.0", "0.3") for binding in BINDINGS]
        await asyncio.gather(*[caller.run(hook) for caller in callers])
        await followers(report, callers[0], callers[2])


def raw(report: Report, place: str) -> None:
    """What no client library does."""

    def ask(method: str, path: str, body: str = "", **fields: str) -> tuple[int, str, bytes]:
        with contextlib.closing(http.client.HTTPConnection(place, timeout=10)) as connection:
            connection.request(method, path, body, {name.replace("_", "-"): value for name, value in fields.items()})
            answer = connection.getresponse()
            return answer.status, answer.getheader("etag") or "", answer.read()

    status, tag, _ = ask("GET", "/.well-known/agent-card.json")
    got = ask("GET", "/.well-known/agent.json", if_none_match=tag, A2A_Version="1.0")
    report.check("a card that is known is not sent again", (status, got[0]) == (200, 304), got)
    current = ask("GET", "/.well-known/agent-card.json", A2A_Version="1.0")[2]
    report.check("the card of 1.0 has no unknown member", json_format.Parse(current, t.AgentCard()).name, current)
    earlier = ask("GET", "/.well-known/agent-card.json", A2A_Version="0.3")[2]
    report.check("that of 0.3 is valid there", types_v03.AgentCard.model_validate_json(earlier).url, earlier)
    number = 1234567890123456789
    parts = [{"data": [number]}]
    message = {"messageId": "twice", "role": "ROLE_USER", "parts": parts, "metadata": {"n": number}}
    call = json.dumps({"jsonrpc": "2.0", "id": number, "method": "SendMessage", "params": {"message": message}})
    with concurrent.futures.ThreadPoolExecutor() as pool:
        answers = list(pool.map(lambda _: json.loads(ask("POST", "/", call)[2]), range(4)))
    answers.append(json.loads(ask("POST", "/", call)[2]))
    tasks = [answer["result"]["task"] for answer in answers]
    seen = {(task["id"], task["status"]["state"]) for task in tasks}
    report.check("a repeated message is one task", seen == {(tasks[0]["id"], "TASK_STATE_COMPLETED")}, seen)
    kept = (answers[0]["id"], tasks[0]["history"][0]["parts"], tasks[0]["history"][0]["metadata"])
    report.check("its integers and metadata are unchanged", kept == (number, parts, {"n": number}), kept)
    got = ask("POST", "/", call.replace("SendMessage", "SendStreamingMessage"))
    report.check("its stream ends with the task's end", b"statusUpdate" in got[2].split(b"data: ")[-1], got[0])
    got = ask("POST", "/message:send", "{}", Origin="http://elsewhere.example")
    report.check("a web page cannot call", got[0] == 403, got)
    got = ask("GET", "/tasks", Host="elsewhere.example")
    report.check("nor read tasks by a name that leads here", got[0] == 403, got)
    got = ask("GET", "/tasks", A2A_Version="9.0")
    report.check("an unknown version is refused by name", b"VERSION_NOT_SUPPORTED" in got[2], got)
    got = ask("PUT", "/tasks/x")
    report.check("a verb that does nothing is refused", got[0] == 405, got)
    got = ask("POST", "/", "[" * 100_000)
    report.check("what is no JSON is told so", b"-32700" in got[2], got)


async def outward(report: Report, url: str, mock: str, home: str, daemon: str) -> None:
    async with aa.Node(card=aa.AgentCard(name="asker"), home=f"{home}/o", daemon_path=daemon) as node:

        async def ask(text: str, url: str) -> str:
            message = aa.Message(role="user", parts=[aa.Part(text=text)])
            try:
                handle = await node.send_task(message, url=url)
                done = await handle.wait(timeout=10)
                return done.artifacts[0].parts[0].text or ""
            except aa.AgentAnycastError as error:
                return type(error).__name__

        for text, to, want in [
            ("hello", url, "hello"),
            ("hello", url + "below", "hello"),
            ("message-response", url, "Direct message response"),
            ("chunked", url, "once upon a tíme"),
            ("reject", url, "TaskRejectedError"),
            ("hello", f"http://{mock}/rpc", "old hello"),
            ("hello", f"http://{mock}/broken", "PeerNotFoundError"),
        ]:
            got = await ask(text, to)
            report.check(f"an agent asks {to.partition('/rpc')[0][-12:]}: {text}: {want}", got == want, got)
    report.check(
        "message/send is tried before tasks/send", Mock.calls[:2] == ["message/send", "tasks/send"], Mock.calls
    )


def main() -> int:
    a = arguments(__doc__ or "")
    report = Report("a2a")
    home = tempfile.mkdtemp(prefix="a2a-", dir="/tmp")  # short: a socket's path has 107 bytes
    place = free_place()
    mock = ThreadingHTTPServer(("127.0.0.1", 0), Mock)
    threading.Thread(target=mock.serve_forever, daemon=True).start()
    script = pathlib.Path(__file__).parent / "harness" / "a2a_agent.py"
    agent = subprocess.Popen(
        [sys.executable, str(script), place, "--bin", a.bin, "--webhooks", f"127.0.0.1:{mock.server_port}"],
        stdout=subprocess.PIPE,
        text=True,
        preexec_fn=_die_with_parent,
    )
    os.environ.update(HOME=home, AGENTANYCAST_LISTEN_ADDRS="/ip4/127.0.0.1/tcp/0", AGENTANYCAST_ENABLE_MDNS="false")
    try:
        url = agent.stdout.readline().strip()
        raw(report, place)
        asyncio.run(asyncio.wait_for(inward(report, url, f"http://127.0.0.1:{mock.server_port}/hook"), 60))
        daemon = str(pathlib.Path(a.bin).resolve() / "agentanycastd")
        asyncio.run(asyncio.wait_for(outward(report, url, f"127.0.0.1:{mock.server_port}", home, daemon), 60))
    finally:
        agent.terminate()
        agent.wait(10)
        mock.shutdown()
        if not a.keep:
            shutil.rmtree(home, ignore_errors=True)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
