"""A worker or a client of both bridges for bridge_versions.py. It runs with the package of 0.3.0 too."""

import asyncio
import contextlib
import json
import pathlib
import sys
import uuid

from a2a import types
from a2a.helpers import new_task_from_user_message
from a2a.server.request_handlers import DefaultRequestHandler
from a2a.server.tasks import InMemoryTaskStore, TaskUpdater
from posthouse import Agent
from posthouse.integrations import a2a_skill, mcp_skill

sys.path.append(str(pathlib.Path(__file__).parents[1]))

from harness.mcp_shop import Customer, Shop, soon


class FileStore(InMemoryTaskStore):
    def _path(self, task_id, context):
        return pathlib.Path(uuid.uuid5(uuid.NAMESPACE_URL, context.user.user_name + task_id).hex)

    async def save(self, task, context):
        draft = pathlib.Path(uuid.uuid4().hex)
        draft.write_bytes(task.SerializeToString())
        draft.replace(self._path(task.id, context))

    async def get(self, task_id, context):
        path = self._path(task_id, context)
        return types.Task.FromString(path.read_bytes()) if path.exists() else None


class Desk:
    def __init__(self, name):
        self.name = name

    async def execute(self, context, queue):
        if context.current_task is None:
            await queue.enqueue_event(new_task_from_user_message(context.message))
        if context.get_user_input() == "hold":
            await asyncio.Event().wait()
        updater = TaskUpdater(queue, context.task_id, context.context_id)
        await updater.requires_input(updater.new_agent_message([types.Part(text=self.name)]))

    async def cancel(self, context, queue):
        await TaskUpdater(queue, context.task_id, context.context_id).cancel()


async def serve(agent, name):
    card = types.AgentCard(name="Desk", capabilities={"streaming": True})
    agent.skill("shop", concurrency=1)(mcp_skill.handler(Shop(name, len).server))
    agent.skill("desk", concurrency=1)(a2a_skill.handler(DefaultRequestHandler(Desk(name), FileStore(), card)))
    await agent.start()
    print("serving", flush=True)
    await agent.serve(grace=60)


def message(text, **ids):
    return types.SendMessageRequest(
        message={"message_id": uuid.uuid4().hex, "role": "ROLE_USER", "parts": [{"text": text}], **ids}
    )


async def report(*found):
    print(json.dumps(found, default=str), flush=True)
    await asyncio.to_thread(sys.stdin.readline)


async def use(agent, stack):
    async def say(client, **ids):
        return (await client.send_message(message("hello", **ids))).task.status.message.parts[0].text

    desk = a2a_skill.SkillTransport(agent, "desk", 40)
    held = await stack.enter_async_context(contextlib.aclosing(desk.send_message_streaming(message("hold"))))
    cancelled = await desk.cancel_task(types.CancelTaskRequest(id=(await anext(held)).task.id))
    task = (await desk.send_message(message("hello"))).task
    for _ in range(3):
        customer = await stack.enter_async_context(Customer(mcp_skill.connect(agent, "shop", 40), "legacy"))
        await customer.subscribe()
    await report(types.TaskState.Name(cancelled.status.state), await customer.question())

    places = [await say(desk, context_id=task.context_id) for _ in range(3)]
    places += [await say(a2a_skill.SkillTransport(agent, "acme/desk", 40), task_id=task.id) for _ in range(2)]
    places.append(await customer.edit())
    customer.may_answer.clear()
    customer.is_asked.clear()
    asked = customer.question()
    await customer.is_asked.wait()
    await report("".join(places), await soon(lambda: customer.changes))

    customer.may_answer.set()
    await report(await asked)
    await report(
        await customer.question(), await say(desk, context_id=task.context_id), await say(desk, task_id=task.id)
    )


async def main(name):
    async with Agent() as agent, contextlib.AsyncExitStack() as stack, asyncio.timeout(180):
        await (use(agent, stack) if name == "client" else serve(agent, name))


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
