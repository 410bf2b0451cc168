"""The caller and the worker on Posthouse."""

import contextlib
import uuid

from posthouse import Agent
from workload import ECHO, JOB, PARTS


async def stream(parts):
    for part in parts:
        yield part


async def answer(call):
    parts = PARTS.get(call.input)
    return stream(parts) if parts else call.input


async def serve(settings, on_ready):
    async with Agent(**settings["agent"]) as agent:
        agent.skill(settings["skill"], concurrency=128)(answer)
        await agent.start()
        on_ready()
        await agent.serve()


class Caller:
    def __init__(self, agent, skill):
        self.agent = agent
        self.skill = skill

    async def call(self, request):
        """Returns the parts of the result."""
        if request is ECHO:
            return [await self.agent.call(self.skill, request, timeout=900)]
        if request is JOB:
            return [await self.agent.call(self.skill, request, key=uuid.uuid4().hex)]
        return [part async for part in self.agent.stream(self.skill, request)]

    async def flush(self):
        """Returns once the relay has stored all earlier requests."""
        await self.agent.submit(self.skill, ECHO)


@contextlib.asynccontextmanager
async def connect(settings):
    async with Agent(**settings["agent"]) as agent:
        yield Caller(agent, settings["skill"])
