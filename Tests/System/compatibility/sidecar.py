#!/usr/bin/env python3
"""Agents of the published agentanycast 0.7.3 over our agentanycastd: hello world, failures, cancels, questions,
streams, a daemon killed in the middle of a task, skills at a posthoused's registry, and the commands of its README."""

# /// rows
# [sidecar]
# shows = "agentanycast 0.7.3 over agentanycastd: tasks, skills, streams, commands"
# seconds = 60
# ///

import asyncio
import contextlib
import http.client
import importlib.util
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
import time
from collections.abc import AsyncIterator, Awaitable

from harness.node import Node as Relay
from harness.node import Report, _die_with_parent, arguments, poll

if importlib.util.find_spec("agentanycast") is None:
    sys.exit("agentanycast is not installed (ops/dev/setup)")

import agentanycast as aa  # noqa: E402
import grpc  # noqa: E402
from agentanycast import AgentCard, Artifact, Message, Node, Part, Skill  # noqa: E402
from agentanycast._generated.agentanycast.v1 import a2a_models_pb2 as models  # noqa: E402
from agentanycast._generated.agentanycast.v1 import node_service_pb2 as calls  # noqa: E402
from agentanycast._generated.agentanycast.v1 import registry_service_pb2 as reg  # noqa: E402
from agentanycast._generated.agentanycast.v1 import streaming_pb2 as pieces  # noqa: E402
from agentanycast.task import TaskStatus  # noqa: E402

STRANGER = "12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN"
TTL = 2.0


def words(text: str) -> Message:
    return Message(role="user", parts=[Part(text=text)])


class Executor:
    """The agent that is asked: what it does stands in the task's first word."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.tasks: dict[str, aa.IncomingTask] = {}
        self.began = asyncio.Event()
        node.on_task(self.work)

    async def work(self, task: aa.IncomingTask) -> None:
        order, _, rest = (task.messages[0].parts[0].text or "").partition(":")
        self.tasks[task.task_id] = task
        if order == "echo":  # as in hello world: no status before the result
            await task.complete(artifacts=[Artifact(name="echo", parts=[Part(text=rest), Part(raw=b"\x00\xff")])])
            return
        await task.update_status("working")
        if order == "fail":
            await task.fail(rest)
        elif order == "ask":
            await task.request_input({"role": "agent", "parts": [{"text": "more?"}]})
        elif order == "stream":
            await self.node._grpc._stub.SendStreamingArtifact(self.pieces(task.task_id, int(rest)))
            await task.complete()
        self.began.set()

    @staticmethod
    async def pieces(task: str, count: int) -> AsyncIterator[calls.SendStreamingArtifactRequest]:
        one = {"task_id": task, "artifact_id": "a"}
        yield calls.SendStreamingArtifactRequest(stream_start=pieces.StreamStart(artifact_name="big", **one))
        for number in range(count):
            yield calls.SendStreamingArtifactRequest(
                stream_chunk=pieces.StreamChunk(sequence=number, data=bytes([number]) * 65_536, **one)
            )
        yield calls.SendStreamingArtifactRequest(
            stream_end=pieces.StreamEnd(reason=pieces.STREAM_END_REASON_COMPLETE, **one)
        )


class Scene:
    """Two agents, each with a daemon of its own."""

    def __init__(self, report: Report, home: str, daemon: str, registry: str) -> None:
        self.report, self.home, self.registry = report, home, registry
        card = AgentCard(name="server", description="does things", skills=[Skill(id="echo", description="echoes")])
        self.server = Node(card=card, home=f"{home}/s", daemon_path=daemon)
        self.client = Node(card=AgentCard(name="client"), home=f"{home}/c", daemon_path=daemon)

    async def ask(self, text: str, **target: str) -> aa.Task:
        handle = await self.client.send_task(words(text), **(target or {"peer_id": self.server.peer_id}))
        return await handle.wait(timeout=10)

    async def refusal(self, call: Awaitable[object]) -> str:
        """The name of what a call raises; for errors of gRPC, the status."""
        try:
            await call
        except grpc.aio.AioRpcError as error:
            return error.code().name
        except aa.AgentAnycastError as error:
            return type(error).__name__
        return ""

    async def run(self) -> None:
        async with self.server, self.client:
            executor = Executor(self.server)
            serving = asyncio.create_task(self.server.serve_forever())
            await self.meet()
            info = await self.server._grpc.get_node_info()
            await self.client.connect_peer(self.server.peer_id, list(info.listen_addresses))
            await self.hello(executor)
            await self.ends(executor)
            await self.stream()
            await self.skills(executor)
            await self.killed(executor)
            serving.cancel()

    async def meet(self) -> None:
        """Nobody has told either daemon where the other one is: the registry does."""
        while not await self.client.discover("echo"):
            await asyncio.sleep(0.05)
        alone = await self.client.list_peers()
        done = await self.ask("echo:first", skill="echo")
        self.report.check("a task by skill reaches a daemon that only the registry knows", done.artifacts and not alone)

    async def hello(self, executor: Executor) -> None:
        check = self.report.check
        key = pathlib.Path(self.home, "s/key")
        check(
            "the key file has 68 bytes for its owner", (key.stat().st_size, key.stat().st_mode & 0o777) == (68, 0o600)
        )
        card = await self.client.get_card(self.server.peer_id)
        check(
            "the card names its agent",
            (card.name, card.peer_id, card.did_key)
            == ("server", self.server.peer_id, aa.peer_id_to_did_key(self.server.peer_id)),
            card,
        )
        done = await self.ask("echo:hello")
        check(
            "hello world",
            done.artifacts and [p.text or p.raw for p in done.artifacts[0].parts] == ["hello", b"\x00\xff"],
            done,
        )
        task = executor.tasks[done.task_id]
        check(
            "the agent knows who asks", task.peer_id == self.client.peer_id and task.sender_card.name == "client", task
        )
        began = time.monotonic()
        many = await asyncio.gather(*[self.ask(f"echo:{n}") for n in range(100)])
        self.report.number(f"{100 / (time.monotonic() - began):.0f} tasks a second")
        check(
            "100 tasks at a time, each with its own result",
            [r.artifacts[0].parts[0].text for r in many] == [str(n) for n in range(100)],
        )
        long = "x" * (1 << 20)
        check("a mebibyte there and back", (await self.ask("echo:" + long)).artifacts[0].parts[0].text == long)

    async def ends(self, executor: Executor) -> None:
        check = self.report.check
        check("a failure is one", await self.refusal(self.ask("fail:why")) == "TaskFailedError")
        executor.began.clear()
        handle = await self.client.send_task(words("wait:"), peer_id=self.server.peer_id)
        await asyncio.wait_for(executor.began.wait(), 10)
        await handle.cancel()
        check(
            "a canceled task ends for the one who asked",
            await self.refusal(handle.wait(timeout=10)) == "TaskCanceledError",
        )

        async def canceled() -> bool:
            while (await self.server._grpc.get_task(handle.task_id)).status != models.TASK_STATUS_CANCELED:
                await asyncio.sleep(0.02)
            return True

        check("and for the one who works", await asyncio.wait_for(canceled(), 10))
        got = await self.refusal(executor.tasks[handle.task_id].complete())
        check("who cannot complete it then", got == "FAILED_PRECONDITION", got)
        handle = await self.client.send_task(words("ask:"), peer_id=self.server.peer_id)
        while handle.status != TaskStatus.INPUT_REQUIRED:
            await asyncio.sleep(0.02)
        await executor.tasks[handle.task_id].complete()
        check("a question does not end a task", (await handle.wait(timeout=10)).status == TaskStatus.COMPLETED)
        for what, call, want in [
            ("an unknown task", self.client._grpc.get_task("nope"), "TaskNotFoundError"),
            ("a stranger's card", self.client.get_card(STRANGER), "CardNotAvailableError"),
            ("no peer id", self.client.get_card("nobody"), "PeerNotFoundError"),
        ]:
            got = await self.refusal(call)
            check(f"{what}: {want}", got == want, got)

    async def stream(self) -> None:
        handle = await self.client.send_task(words("stream:40"), peer_id=self.server.peer_id)
        data = b""
        async for event in self.client._grpc.subscribe_task_stream(handle.task_id, max_retries=0):
            if event.WhichOneof("event") == "stream_chunk":
                data += event.stream_chunk.data
            elif event.WhichOneof("event") == "stream_end":
                break
        want = b"".join(bytes([n]) * 65_536 for n in range(40))
        self.report.check("an artifact in 40 pieces arrives in order", data == want, len(data))
        await handle.wait(timeout=10)

    async def skills(self, executor: Executor) -> None:
        check = self.report.check
        async with grpc.aio.insecure_channel(self.registry) as channel:
            find = channel.unary_unary(
                "/agentanycast.v1.RegistryService/DiscoverBySkill",
                request_serializer=reg.DiscoverBySkillRequest.SerializeToString,
                response_deserializer=reg.DiscoverBySkillResponse.FromString,
            )

            async def agents() -> list[str]:
                return [a.peer_id for a in (await find(reg.DiscoverBySkillRequest(skill_id="echo"), timeout=5)).agents]

            check("the registry knows the agent", await agents() == [self.server.peer_id])
            found = await self.client.discover("echo")
            check(
                "discover finds it",
                [(a["peer_id"], a["agent_name"]) for a in found] == [(self.server.peer_id, "server")],
                found,
            )
            done = await self.ask("echo:any", skill="echo")
            check("a task by skill", executor.tasks[done.task_id].target_skill_id == "echo", done)
            check("nobody has another skill", await self.refusal(self.ask("x", skill="no")) == "SkillNotFoundError")
            # The registry's clock is what is measured here.
            await asyncio.sleep(TTL * 1.5)
            check("the agent stays known beyond the registry's TTL", await agents() == [self.server.peer_id])

    async def killed(self, executor: Executor) -> None:
        """The executor's daemon is killed while its agent works; another one goes on with its tasks."""
        executor.began.clear()
        handle = await self.client.send_task(words("wait:"), peer_id=self.server.peer_id)
        await asyncio.wait_for(executor.began.wait(), 10)
        daemon = self.server._daemon._process
        command = daemon.args
        daemon.kill()
        daemon.wait(10)
        again = subprocess.Popen(
            command,
            env={**os.environ, "AGENTANYCAST_STORE_PATH": f"{self.home}/s/data"},
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            preexec_fn=_die_with_parent,
        )
        try:
            request = calls.CompleteTaskRequest(task_id=handle.task_id)
            async with grpc.aio.insecure_channel(f"unix://{self.home}/s/daemon.sock") as channel:
                complete = channel.unary_unary(
                    "/agentanycast.v1.NodeService/CompleteTask",
                    request_serializer=calls.CompleteTaskRequest.SerializeToString,
                    response_deserializer=calls.CompleteTaskResponse.FromString,
                )
                await complete(request, timeout=10, wait_for_ready=True)
            done = await handle.wait(timeout=15)
            self.report.check("a task goes on after its daemon was killed", done.status == TaskStatus.COMPLETED, done)
        finally:
            again.send_signal(signal.SIGTERM)
            status = again.wait(5)
        left = os.path.exists(f"{self.home}/s/daemon.sock")
        self.report.check("SIGTERM ends a daemon in order", status == 0 and not left, (status, left))


async def moved(report: Report, home: str, daemon: str) -> None:
    """An agent that ends and begins again listens at another port: the registry says where."""
    card = AgentCard(name="mover", skills=[Skill(id="move", description="moves")])
    client = Node(card=AgentCard(name="client"), home=f"{home}/n", daemon_path=daemon)
    async with client:
        for text in ("first", "second"):
            mover = Node(card=card, home=f"{home}/m", daemon_path=daemon)
            async with mover:
                Executor(mover)
                serving = asyncio.create_task(mover.serve_forever())
                target = {"peer_id": mover.peer_id} if text == "second" else {"skill": "move"}
                while not await client.discover("move"):
                    await asyncio.sleep(0.05)
                handle = await client.send_task(words("echo:" + text), **target)
                done = await handle.wait(timeout=15)
                serving.cancel()
    report.check("an agent that has moved is found again", done.artifacts[0].parts[0].text == "second", done)


async def relayed(report: Report, home: str, daemon: str, relay: str) -> None:
    """An agent that listens nowhere is asked through a relay that both daemons know."""
    places = os.environ["AGENTANYCAST_LISTEN_ADDRS"]
    hidden = Node(card=AgentCard(name="hidden"), home=f"{home}/h", daemon_path=daemon, relay=relay)
    client = Node(card=AgentCard(name="client"), home=f"{home}/k", daemon_path=daemon, relay=relay)
    os.environ["AGENTANYCAST_LISTEN_ADDRS"] = ""
    async with hidden:
        os.environ["AGENTANYCAST_LISTEN_ADDRS"] = places
        Executor(hidden)
        serving = asyncio.create_task(hidden.serve_forever())
        async with client:
            handle = await client.send_task(words("echo:far"), peer_id=hidden.peer_id)
            done = await handle.wait(timeout=10)
            report.check("an agent behind a relay answers", done.artifacts[0].parts[0].text == "far", done)
        serving.cancel()


def over_http(report: Report, home: str, daemon: str) -> None:
    """Programs ask the agent over HTTP; web pages cannot, and nobody with data that the agent could not read."""
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        place = f"127.0.0.1:{free.getsockname()[1]}"
    own = {**os.environ, "HOME": f"{home}/w", "AGENTANYCAST_ENABLE_MDNS": "false"}
    running = subprocess.Popen(
        [daemon, "--bridge-listen", place],
        env=own,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        preexec_fn=_die_with_parent,
    )

    def ask(part: dict[str, object], **headers: str) -> tuple[int, dict[str, object]]:
        message = {"messageId": "m", "role": "ROLE_USER", "parts": [part]}
        call = {
            "jsonrpc": "2.0",
            "id": 1,
            "method": "SendMessage",
            "params": {"message": message, "configuration": {"returnImmediately": True}},
        }
        with contextlib.closing(http.client.HTTPConnection(place, timeout=10)) as connection:
            connection.request("POST", "/", json.dumps(call), headers)
            answer = connection.getresponse()
            return answer.status, json.load(answer)

    def is_served() -> bool:
        with socket.socket() as one:
            return one.connect_ex(("127.0.0.1", int(place.rpartition(":")[2]))) == 0

    try:
        poll(10, is_served)
        got = ask({"text": "hi"})
        report.check("a program asks over HTTP", got[0] == 200 and "result" in got[1], got)
        got = ask({"text": "hi"}, Origin="http://elsewhere.example")
        report.check("a web page cannot", got[0] == 403, got)
        data: dict[str, object] = {}
        for _ in range(32):
            data = {"a": data}
        got = ask({"data": data})
        report.check("data that no agent can read is refused", '"code": -32602' in json.dumps(got[1]), got)
    finally:
        running.kill()
        running.wait(5)


def as_in_a_terminal() -> None:
    """A shell's background job ignores SIGINT, and so would its children."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    _die_with_parent()


def children(parent: int) -> list[int]:
    """Returns a pidfd for each child of a process."""
    listed = subprocess.run(["ps", "-o", "pid=", "--ppid", str(parent)], capture_output=True, text=True)
    found = []
    for pid in listed.stdout.split():
        with contextlib.suppress(ProcessLookupError):
            found.append(os.pidfd_open(int(pid)))
    return found


def commands(report: Report, home: str) -> None:
    """`agentanycast demo` in one terminal, the other commands in a second one, on this machine."""
    program = str(pathlib.Path(sys.executable).parent / "agentanycast")
    demo = subprocess.Popen(
        [program, "demo", "--home", f"{home}/demo"],
        stdout=subprocess.PIPE,
        text=True,
        env={**os.environ, "PYTHONUNBUFFERED": "1"},
        preexec_fn=as_in_a_terminal,
    )
    try:
        peer = ""
        while not peer and (line := demo.stdout.readline()):
            peer = "".join(re.findall(r"Peer ID:\s+\S*?(12D3KooW\w+)", line))

        def call(*line: str) -> str:
            done = subprocess.run([program, *line, "--home", f"{home}/two"], capture_output=True, text=True, timeout=30)
            return done.stdout + done.stderr

        said = call("send", peer, "Hello, world!")
        report.check("agentanycast send", "Response: Echo: Hello, world!" in said, said)
        said = call("discover", "echo")
        report.check("agentanycast discover", peer in said and "Echo Agent" in said, said)
        said = call("send", "--skill", "echo", "by skill")
        report.check("agentanycast send --skill", "Response: Echo: by skill" in said, said)
        said = call("status")
        report.check("agentanycast status", "Peers:      1 connected" in said, said)
    finally:
        # The demo starts its daemon in a session of its own, which outlives a demo that does not end in order.
        daemons = children(demo.pid)
        demo.send_signal(signal.SIGINT)
        with contextlib.suppress(subprocess.TimeoutExpired):
            demo.wait(10)
        demo.kill()
        demo.stdout.close()
        for daemon in daemons:
            with contextlib.suppress(ProcessLookupError):
                signal.pidfd_send_signal(daemon, signal.SIGKILL)
            os.close(daemon)


def main() -> int:
    a = arguments(__doc__ or "")
    report = Report("sidecar")
    home = tempfile.mkdtemp(prefix="aac-", dir="/tmp")  # short: a socket's path has 107 bytes
    daemon = str(pathlib.Path(a.bin).resolve() / "agentanycastd")
    os.environ.update(
        HOME=home,
        AGENTANYCAST_LISTEN_ADDRS="/ip4/127.0.0.1/tcp/0",
        PATH=f"{pathlib.Path(daemon).parent}:{os.environ['PATH']}",
    )
    extra = ["--registry", "127.0.0.1:0", "--p2p", "127.0.0.1:0", "--set", f"registry.ttl={TTL:.0f}s"]
    try:
        commands(report, home)
        over_http(report, home, daemon)
        with Relay(a.bin, keep=a.keep, extra=extra) as relay:
            os.environ.update(AGENTANYCAST_REGISTRY_ADDRS=relay.registry, AGENTANYCAST_ENABLE_MDNS="false")
            asyncio.run(asyncio.wait_for(Scene(report, home, daemon, relay.registry).run(), 60))
            asyncio.run(asyncio.wait_for(moved(report, home, daemon), 30))
            asyncio.run(asyncio.wait_for(relayed(report, home, daemon, relay.p2p), 30))
    finally:
        if not a.keep:
            shutil.rmtree(home, ignore_errors=True)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
