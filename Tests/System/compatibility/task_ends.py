#!/usr/bin/env python3
"""Every task ends, with the published agentanycast 0.7.3: programs that exit, daemons that restart or are killed,
handlers that raise, two programs on one home, questions and their answers, and allowed_peers.
--only PART runs one part."""

# /// rows
# [task-ends]
# shows = "tasks end when programs exit, daemons restart and handlers raise"
# seconds = 240
# ///

import asyncio
import contextlib
import os
import pathlib
import socket
import subprocess
import sys
import time
import traceback
import uuid
from collections.abc import Callable

from harness.node import Node as Relay
from harness.node import Report, _die_with_parent, arguments

# harness.node switches off grpcio's fork handlers, which has to precede its import.
# isort: split
import agentanycast as aa
import httpx
from agentanycast import AgentCard, Node, Skill
from harness.anycast import Daemon
from harness.ports import free_port

AUTH_REQUIRED = 110
# A program that prints the id of each task it gets. `hangs` never reports, and `idle` never subscribes.
PROGRAM = """
import asyncio, sys
from agentanycast import AgentCard, Node, Skill
address, skill, name = sys.argv[1:]
async def main():
    async with Node(card=AgentCard(name=name, skills=[Skill(skill, skill)]), daemon_addr=address) as node:
        @node.on_task
        async def _(task):
            print(task.task_id, flush=True)
            if name != "hangs":
                await task.complete([{"name": name, "parts": [{"text": "done"}]}])
        await (asyncio.sleep(600) if name == "idle" else node.serve_forever())
asyncio.run(main())
"""


def words(text: str) -> dict:
    return {"parts": [{"text": text}]}


async def until(seconds: float, condition: Callable) -> bool:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        found = condition()
        if await found if asyncio.iscoroutine(found) else found:
            return True
        await asyncio.sleep(0.05)
    return False


async def results(handles: list, seconds: float) -> list[str]:
    """The name of each task's artifact, or else its status."""
    await until(seconds, lambda: all(handle.status.is_terminal for handle in handles))
    return [handle.artifacts[0].name if handle.artifacts else handle.status.value for handle in handles]


class Program:
    def __init__(self, daemon: Daemon, skill: str, name: str) -> None:
        self.output = pathlib.Path(daemon.home, name + ".out")
        with self.output.open("w") as output:
            command = [sys.executable, "-c", PROGRAM, daemon.calls, skill, name]
            self.process = subprocess.Popen(command, stdout=output, preexec_fn=_die_with_parent)

    @property
    def tasks(self) -> list[str]:
        return self.output.read_text().split()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait(10)


class Scene(contextlib.AsyncExitStack):
    """An asker, and workers with a skill that is named after the part."""

    def __init__(self, programs: str, report: Report, registry: str, skill: str) -> None:
        super().__init__()
        self.programs, self.check, self.registry, self.skill = programs, report.check, registry, skill

    async def start(self) -> None:
        self.home = self.daemon()
        self.asker = await self.enter_async_context(Node(card=AgentCard(name="asker"), daemon_addr=self.home.calls))

    def daemon(self, **settings: str) -> Daemon:
        daemon = Daemon(self.programs, {"REGISTRY_ADDRS": self.registry, **settings})
        self.callback(daemon.end)
        assert daemon.serves()
        return daemon

    def program(self, daemon: Daemon, name: str) -> Program:
        program = Program(daemon, self.skill, name)
        self.callback(program.kill)
        return program

    async def worker(self, daemon: Daemon, handler: Callable) -> Node:
        card = AgentCard(name="worker", skills=[Skill(self.skill, "")])
        node = await self.enter_async_context(Node(card=card, daemon_addr=daemon.calls))
        node.on_task(handler)
        self.callback(asyncio.create_task(node.serve_forever()).cancel)
        assert await self.lists(daemon)
        return node

    async def lists(self, *daemons: Daemon, seconds: float = 20) -> bool:
        """Waits until exactly these have the skill."""

        async def is_so() -> bool:
            return {found["peer_id"] for found in await self.asker.discover(self.skill)} == {d.id for d in daemons}

        return await until(seconds, is_so)

    async def send(self, count: int, text: str = "x") -> list:
        return [await self.asker.send_task(words(text), skill=self.skill) for _ in range(count)]


async def exits(s: Scene) -> None:
    first, second = s.daemon(), s.daemon()
    hanging = s.program(first, "hangs")
    assert await s.lists(first)
    handles = await s.send(4)
    assert await until(10, lambda: len(hanging.tasks) == 4)
    s.program(second, "second")
    assert await s.lists(first, second)
    got = await results(handles, 4)
    s.check("a task stays with a program that runs", got == ["submitted"] * 4, got)
    hanging.kill()
    s.check("a program's skills are gone seconds after its exit", await s.lists(second, seconds=6))
    got = await results(handles + await s.send(8), 15)
    s.check("its unreported tasks and all later ones go to the other worker", got == ["second"] * 12, got)
    again = s.program(first, "again")
    s.check("the next program registers them again", await s.lists(first, second))
    await asyncio.sleep(1)
    s.check("and gets no task that has moved", not again.tasks, again.tasks)


async def daemon_killed(s: Scene) -> None:
    first, second = s.daemon(), s.daemon()
    idle = s.program(first, "idle")
    assert await s.lists(first)
    handles = await s.send(4)
    await asyncio.sleep(1)
    first.kill()
    idle.kill()
    s.program(second, "second")
    got = await results(handles, 25)
    s.check("tasks that wait at a killed daemon go to another worker", got == ["second"] * 4, got)
    first.start()
    assert first.serves()
    again = s.program(first, "again")
    await asyncio.sleep(4)
    s.check("and are not done again when it returns", not again.tasks, again.tasks)


async def restarts(s: Scene) -> None:
    far, held = s.daemon(), []

    async def hold(task: aa.IncomingTask) -> None:
        await task.update_status("working")
        held.append(task)

    await s.worker(far, hold)
    (handle,) = await s.send(1)
    assert await until(10, lambda: handle.status == aa.TaskStatus.WORKING)
    s.home.kill()
    s.home.start()
    await held[0].complete([{"name": "late", "parts": []}])
    got = await results([handle], 15)
    s.check("a result reaches an asker that has restarted on another port", got == ["late"], got)
    far.process.terminate()
    far.process.wait(10)
    assert await s.lists()
    far.start()
    s.check("a daemon that restarts under its program registers anew", await s.lists(far))
    await s.send(1, "another")
    s.check("and gets tasks by skill", await until(10, lambda: len(held) == 2))


async def raising(s: Scene) -> None:
    async def work(task: aa.IncomingTask) -> None:
        if task.messages[0].parts[0].text == "bad":
            raise RuntimeError("the model is down")
        await task.complete([{"name": "good", "parts": []}])

    loop = asyncio.get_running_loop()
    loop.set_exception_handler(lambda _, c: "is down" in str(c.get("exception")) or loop.default_exception_handler(c))
    port = free_port()
    await s.worker(s.daemon(BRIDGE_LISTEN=f"127.0.0.1:{port}"), work)
    await asyncio.gather(*[s.send(26, "bad") for _ in range(50)])
    got = await results(await s.send(1), 20)
    s.check("a task is done after 1,300 whose handler raised", got == ["good"], got)

    async with httpx.AsyncClient(trust_env=False, headers={"A2A-Version": "1.0"}) as client:

        async def ask(text: str) -> str:
            message = {"messageId": uuid.uuid4().hex, "role": "ROLE_USER", **words(text)}
            body = {"message": message, "configuration": {"returnImmediately": text == "bad"}}
            return (await client.post(f"http://127.0.0.1:{port}/message:send", json=body)).text

        async def is_done() -> bool:
            return "TASK_STATE_COMPLETED" in await ask("good")

        for _ in range(1_300):
            await ask("bad")
        s.check("so is a task at the A2A port", await until(10, is_done))


async def one_home(s: Scene) -> None:
    home = s.daemon()
    programs = [s.program(home, name) for name in ("one", "two")]
    assert await s.lists(home)

    async def both_serve() -> bool:
        return set(await results(await s.send(2), 5)) == {"one", "two"}

    s.check("two programs on one home both get tasks", await until(20, both_serve))
    await results(await s.send(20), 10)
    got = [task for program in programs for task in program.tasks]
    s.check("and no task is run twice", len(got) == len(set(got)) >= 22, len(got))
    programs[1].kill()
    await asyncio.sleep(4)
    got = await results(await s.send(2), 10)
    s.check("one goes on after the other's exit", got == ["one"] * 2, got)


async def stale_socket(s: Scene) -> None:
    def node() -> Node:
        return Node(card=AgentCard(name="n"), home=f"{s.home.home}/sdk", daemon_path=s.home.program)

    async with node() as first:
        first._daemon._process.kill()
        first._daemon._process.wait(10)
        if s.check("kill -9 leaves no socket file", await until(1, lambda: not first._daemon.sock_path.exists())):
            async with node() as second:
                s.check("and the SDK starts the daemon again", second.peer_id == first.peer_id)
    path = s.home.calls.removeprefix("unix://")
    os.unlink(path)
    with socket.socket(socket.AF_UNIX) as successor:
        successor.bind(path)
        s.home.kill()
        s.check("a successor's socket stays", not await until(0.5, lambda: not os.path.exists(path)))


async def questions(s: Scene) -> None:
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        place = f"127.0.0.1:{free.getsockname()[1]}"

    async def work(task: aa.IncomingTask) -> None:
        texts = [message.parts[0].text for message in task.messages if message.role == "user"]
        if texts == ["auth_required"]:
            question = aa.node._message_to_proto(aa.Message(role="agent", parts=[aa.Part(text="log in")]))
            await worker._grpc.update_task_status(task.task_id, AUTH_REQUIRED, question)
        elif len(texts) == 1:
            await task.request_input()
        else:
            await task.complete([{"name": texts[-1], "parts": [{"text": "done"}]}])

    worker = await s.worker(s.daemon(BRIDGE_LISTEN=place), work)
    for way, target in (("a peer", {"skill": s.skill}), ("a URL", {"url": f"http://{place}"})):
        for status, question in (("input_required", []), ("auth_required", ["log in"])):
            handle = await s.asker.send_task(words(status), **target)
            asks = await until(10, lambda h=handle: h.status == aa.TaskStatus.INPUT_REQUIRED)
            told = await s.asker.send_task({}, **target, metadata={"status_of_task": handle.task_id})
            got = [(artifact.name, [part.text for part in artifact.parts]) for artifact in told.artifacts]
            s.check(f"{status} at {way} has its name and message", asks and got == [(status, question)], got)
            reply = await s.asker.send_task(words("blue"), **target, metadata={"reply_to_task": handle.task_id})
            got = await results([handle, reply], 10)
            s.check("and its answer completes the task", got == ["blue"] * 2 and reply.task_id == handle.task_id, got)
    try:
        await s.asker.send_task(words("x"), skill=s.skill, metadata={"reply_to_task": handle.task_id})
        refusal = ""
    except Exception as error:
        refusal = str(error)
    s.check("an answer to a task that has ended is refused", "FAILED_PRECONDITION" in refusal)


async def allowed_peers(s: Scene) -> None:
    home = s.daemon(ALLOWED_PEERS=s.home.id)
    program = s.program(home, "listed")
    assert await s.lists(home)
    stranger = await s.enter_async_context(Node(card=AgentCard(name="stranger"), daemon_addr=s.daemon().calls))
    handle = await stranger.send_task(words("x"), skill=s.skill)
    got = await results([handle, *await s.send(1)], 10)
    s.check("only a listed peer's task is done", got == ["rejected", "listed"] and len(program.tasks) == 1, got)
    told = await stranger.send_task({}, skill=s.skill, metadata={"status_of_task": handle.task_id})
    reason = "".join(part.text for artifact in told.artifacts for part in artifact.parts)
    s.check("the stranger learns why", "allowed_peers" in reason, reason)


async def play(part: Callable, scene: Scene) -> None:
    try:
        async with scene:
            await scene.start()
            await asyncio.wait_for(part(scene), 90)
    except Exception:
        scene.check(f"{part.__name__} runs to its end", False, traceback.format_exc(-2))


def main() -> int:
    a, report = arguments(__doc__ or "", only=""), Report("task ends")
    os.environ.update(AGENTANYCAST_LISTEN_ADDRS="/ip4/127.0.0.1/tcp/0", AGENTANYCAST_ENABLE_MDNS="false")
    with Relay(a.bin, keep=a.keep, extra=["--registry", "127.0.0.1:0"]) as relay:
        for part in (exits, daemon_killed, restarts, raising, one_home, stale_socket, questions, allowed_peers):
            if a.only in ("", part.__name__):
                asyncio.run(play(part, Scene(a.bin, report, relay.registry, part.__name__)))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
