"""Timed steps of agents in harness.region_lab. Each function with a `site` runs in that region's process."""

import asyncio
import http.client
import time

from harness.region_lab import PORTS, host

now = time.monotonic


async def agent_of(site, name, key):
    if (name, key) not in site.kept:
        site.kept[name, key] = await site.agent(name, key).open()
    return site.kept[name, key]


async def serve(site, key, skills, options=None):
    """A skill answers with its worker's region, after as many seconds as the input says. `stream…` skills stream."""

    async def answer(call):
        await asyncio.sleep(call.input)
        return site.region

    async def stream(call):
        yield site.region
        await asyncio.sleep(0.05)
        yield "the end"

    agent = await agent_of(site, "worker", key)
    for skill in skills:
        agent.skill(skill, **(options or {}))(stream if skill.startswith("stream") else answer)
    await agent.start()


async def regions_of_workers(site, key, skill, count=1, seconds=0):
    """Makes `count` calls at once."""
    agent = await agent_of(site, "caller", key)
    return await asyncio.gather(*(agent.call(skill, seconds, timeout=60) for _ in range(count)))


async def time_call(site, key, skill, is_keyed=False):
    agent, began = await agent_of(site, "caller", key), now()
    await agent.call(skill, 0, key=str(began) if is_keyed else None)
    return now() - began


async def time_first_part(site, key, skill):
    agent, began = await agent_of(site, "caller", key), now()
    return min([now() - began async for _ in agent.stream(skill, 0)])


async def time_start(site, key, skill):
    began = now()
    async with site.agent("newcomer", key) as agent:
        await agent.call(skill, 0)
        return now() - began


async def time_delivery(site, key, room, tenants):
    name = f"{tenants[key]}/lab/{room}"
    if name not in site.kept:
        sender, reader = [await agent_of(site, role, key) for role in ("caller", "member")]
        own = await sender.create_channel(name)
        site.kept[name] = own, await reader.join_channel(name, await own.invite_verified())
    (own, joined), began = site.kept[name], now()
    await asyncio.gather(own.send(b"hello"), joined.receive(20))
    return now() - began


async def time_sign_in(site, key, timeout=30):
    def request():
        connection, began = http.client.HTTPConnection(host(site.region, 1), PORTS["http"], timeout=timeout), now()
        try:
            connection.request("POST", "/v1/tokens", headers={"Authorization": f"Bearer {key}"})
            if (answer := connection.getresponse()).status != 200:
                raise RuntimeError(f"{answer.status} {answer.read().decode()}")
        finally:
            connection.close()
        return now() - began

    return await asyncio.to_thread(request)


async def milliseconds_by_name(site, step, keys, names, *more, tries=4):
    """Times `step` for each tenant and name. The shortest try counts, as a busy machine only adds time."""

    async def of_tenant(key):
        return [1000 * min([await step(site, key, name, *more) for _ in range(tries)]) for name in names]

    return [figure for figures in await asyncio.gather(*map(of_tenant, keys)) for figure in figures]


async def use_steadily(site, keys, steps, seconds):
    """Takes each step for each tenant and name, with pauses of two seconds. Returns the number of steps taken.

    A step is its function, its kind of name, and its further arguments. The first failure is raised."""
    end = now() + seconds

    async def repeat(key, step, kind, *more):
        count = 0
        while now() < end:
            for name in names(kind):
                await step(site, key, name, *more)
                count += 1
            await asyncio.sleep(2)
        return count

    return sum(await asyncio.gather(*(repeat(key, *step) for key in keys for step in steps)))


def names(*kinds):
    """Three names of each kind, which hash to different slots."""
    return [f"{kind}{number}" for kind in kinds for number in range(3)]


async def opened(site, name, key):
    agent = site.agent(name, key)
    await agent.open()
    return agent


async def time_beside(load, step):
    """Repeats a step until the load has ended, and returns the sorted durations."""
    task, durations = asyncio.ensure_future(load), []
    while not task.done():
        began = time.monotonic()
        await step()
        durations.append(time.monotonic() - began)
    await task
    return sorted(durations)
