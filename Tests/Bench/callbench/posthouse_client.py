"""The caller and the worker on Posthouse."""

import contextlib
import uuid

from posthouse import Agent
from workload import CONCURRENCY, ECHO, JOB, PROMPT, answer


async def handle(call):
    return answer(call.input)


async def serve(settings, on_ready):
    async with Agent(**settings["agent"]) as agent:
        agent.skill(settings["skill"], concurrency=CONCURRENCY)(handle)
        await agent.start()
        on_ready()
        await agent.serve()


class Caller:
    def __init__(self, agent, skill):
        self.agent = agent
        self.skill = skill

    async def call(self, request):
        """Returns the parts of the result."""
        if request is ECHO or request is PROMPT:
            return [await self.agent.call(self.skill, request, timeout=900)]
        if request is JOB:
            return [await self.agent.call(self.skill, request, key=uuid.uuid4().hex)]
        return [part async for part in self.stream(request)]

    def stream(self, request):
        return self.agent.stream(self.skill, request)

    async def flush(self):
        """Returns once the relay has stored all earlier requests."""
        await self.agent.submit(self.skill, ECHO)


@contextlib.asynccontextmanager
async def connect(settings):
    async with Agent(**settings["agent"]) as agent:
        yield Caller(agent, settings["skill"])
