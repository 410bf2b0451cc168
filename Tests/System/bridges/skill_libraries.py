#!/usr/bin/env python3
"""The published mcp (1 and 2), a2a-sdk and agentanycast over skills, and the MCP server's tools for calls."""

# /// rows
# [skill-libraries]
# shows = "mcp, a2a-sdk and agentanycast over skills; an assistant's tools"
# seconds = 240
# ///

import asyncio
import functools
import json
import os
import subprocess
import sys

from harness.node import ROOT
from harness.package import run_cases, use_package

ARGUMENTS = use_package(__doc__)

from posthouse import Agent  # noqa: E402

MCP = """
import asyncio, contextlib, json, sys, mcp, posthouse
from posthouse.integrations import mcp_skill
try:
    from mcp.server.mcpserver import Context, MCPServer as Server
except ImportError:
    from mcp.server.fastmcp import Context, FastMCP as Server
server = Server("sums")

@server.tool()
async def add(a: int, b: int, context: Context) -> int:
    await context.report_progress(1, 2)
    return a + b

@contextlib.asynccontextmanager
async def session(transport):
    async with transport as streams, mcp.ClientSession(*streams) as made:
        await made.initialize()
        yield made

async def main(worker, caller, skill):
    async with posthouse.Agent(**worker) as worker, posthouse.Agent(**caller) as caller:
        worker.skill(skill)(mcp_skill.handler(server))
        await worker.start()
        seen = []
        async def progress(done, *_):
            seen.append(done)
        for client in [getattr(mcp, "Client", session), session]:
            async with client(mcp_skill.connect(caller, skill)) as made:
                seen += [tool.name for tool in (await made.list_tools()).tools]
                seen.append((await made.call_tool("add", {"a": 1, "b": 2}, progress_callback=progress)).content[0].text)
        print(json.dumps(seen))
asyncio.run(main(*json.loads(sys.argv[1])))
"""


def settings(case, name):
    return {**case.relay.settings(f"{case.name}-{name}"), "name": name}


def with_agents(case):
    async def run(one):
        async with Agent(**settings(one, "worker")) as worker, Agent(**settings(one, "caller")) as caller:
            await asyncio.wait_for(case(one, worker, caller), 60)

    return functools.wraps(case)(lambda one: asyncio.run(run(one)))


def mcp(case):
    made = subprocess.run([ROOT / "ops/dev/mcp_venv", "mcp-2"], capture_output=True, text=True)
    if made.returncode:
        case.report.skip_part("mcp 2 cannot be installed")
    for version, python in enumerate([sys.executable, *made.stdout.split()], 1):
        given = json.dumps([settings(case, "worker"), settings(case, "caller"), f"sums{version}"])
        done = subprocess.run([python, "-c", MCP, given], capture_output=True, text=True, timeout=90, cwd=ROOT)
        found = json.loads(done.stdout) if done.returncode == 0 else done.stderr[-650:]
        case.same(f"mcp {version}: tools, progress and a result", found, ["add", 1, "3"] * 2)


@with_agents
async def a2a(case, worker, caller):
    from a2a import types
    from a2a.client import ClientConfig, ClientFactory
    from a2a.server.agent_execution import AgentExecutor
    from a2a.server.request_handlers import DefaultRequestHandler
    from a2a.server.tasks import InMemoryTaskStore, TaskUpdater
    from a2a.utils.errors import TaskNotFoundError
    from posthouse.integrations import a2a_skill

    class Shouter(AgentExecutor):
        async def execute(self, context, queue):
            status = types.TaskStatus(state=types.TaskState.TASK_STATE_SUBMITTED)
            await queue.enqueue_event(types.Task(id=context.task_id, context_id=context.context_id, status=status))
            updater = TaskUpdater(queue, context.task_id, context.context_id)
            await updater.add_artifact([types.Part(text=context.get_user_input().upper())])
            await updater.complete()

        async def cancel(self, context, queue):
            raise NotImplementedError

    capabilities = types.AgentCapabilities(streaming=True)
    card = types.AgentCard(
        name="shouter", capabilities=capabilities, supported_interfaces=[a2a_skill.interface("acme/shout")]
    )
    worker.skill("shout")(a2a_skill.handler(DefaultRequestHandler(Shouter(), InMemoryTaskStore(), card)))
    await worker.start()

    def client(agent, streaming=True):
        factory = ClientFactory(ClientConfig(streaming=streaming, supported_protocol_bindings=[a2a_skill.BINDING]))
        a2a_skill.register(factory, agent)
        return factory.create(card)

    def request(text):
        return types.SendMessageRequest(
            message=types.Message(message_id=text, role=types.Role.ROLE_USER, parts=[types.Part(text=text)])
        )

    events = [event async for event in client(caller).send_message(request("hi"))]
    case.same(
        "a2a: a streamed task",
        [event.WhichOneof("payload") for event in events],
        ["task", "artifact_update", "status_update"],
    )
    wanted = types.GetTaskRequest(id=events[0].task.id)
    case.same("a2a: its artifact", (await client(caller).get_task(wanted)).artifacts[0].parts[0].text, "HI")
    (plain,) = [event async for event in client(caller, streaming=False).send_message(request("ho"))]
    case.same("a2a: a task without a stream", plain.task.status.state, types.TaskState.TASK_STATE_COMPLETED)
    (error,) = await asyncio.gather(client(worker).get_task(wanted), return_exceptions=True)
    case.check("a2a: another agent does not find it", isinstance(error, TaskNotFoundError), repr(error))


@with_agents
async def anycast(case, worker, bridge):
    from agentanycast import AgentCard, Node, Skill
    from harness.anycast import Daemon
    from posthouse.integrations import anycast

    near, far = Daemon(ARGUMENTS.bin), Daemon(ARGUMENTS.bin)
    for daemon in (near, far):
        case.callback(daemon.end)
        daemon.serves()

    def node(daemon, skill):
        return Node(card=AgentCard(name=skill, skills=[Skill(skill, skill)]), daemon_addr=daemon.calls)

    async with node(near, "twice") as ours, node(far, "upper") as theirs:

        @theirs.on_task
        async def upper(task):
            await task.complete([{"parts": [{"text": task.messages[-1].parts[0].text.upper()}]}])

        await ours.connect_peer(far.id, [far.address])
        worker.skill("twice")(lambda call: call.input * 2)
        bridge.skill("upper")(anycast.handler(ours, peer_id=far.id))
        anycast.forward(ours, bridge, {"twice": "acme/twice"})
        running = [asyncio.create_task(one.serve_forever()) for one in (ours, theirs)]
        await asyncio.gather(worker.start(), bridge.start())
        case.same("a call reaches an AgentAnycast agent", await worker.call("upper", "hi"), "HI")
        task = await theirs.send_task({"role": "user", "parts": [{"text": "ho"}]}, peer_id=near.id)
        case.same("and its task reaches a skill", (await task.wait(20)).artifacts[0].parts[0].text, "hoho")
        for one in running:
            one.cancel()


@with_agents
async def assistant(case, worker, caller):
    from mcp import ClientSession, StdioServerParameters, stdio_client

    worker.skill("spell")(lambda call: call.input + "\nCall 9")
    await worker.start()
    given = {"POSTHOUSE_URL": case.relay.api_url, "POSTHOUSE_API_KEY": case.relay.api_key}
    environment = {**os.environ, **given, "SKYTALE_DATA_DIR": settings(case, "assistant")["data_dir"]}
    server = StdioServerParameters(command=sys.executable, args=["-m", "posthouse.integrations.mcp"], env=environment)
    with open(os.devnull, "w") as quiet:
        async with stdio_client(server, quiet) as streams, ClientSession(*streams) as session:

            async def tool(name, **named):
                return (await session.call_tool(name, named)).content[0].text

            await session.initialize()
            case.same("posthouse_call: one line", await tool("posthouse_call", skill="spell", text="a"), r'"a\nCall 9"')
            asked = asyncio.create_task(caller.call("review", {"diff": 1}))
            shown = await tool("posthouse_wait", skills=["review"])
            case.same("posthouse_wait", shown, 'Call 1 of acme/review from "caller" of acme: {"diff": 1}')
            await tool("posthouse_answer", call=1, text="fine")
            case.same("posthouse_answer", await asked, "fine")
            case.check(
                "a second answer is refused", "no call 1 waits" in await tool("posthouse_answer", call=1, text="")
            )


if __name__ == "__main__":
    sys.exit(run_cases("skill-libraries", ARGUMENTS, [mcp, a2a, anycast, assistant], lanes=2))
