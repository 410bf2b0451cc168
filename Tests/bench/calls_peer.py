"""Measures calls for `bench calls`: an echo of 1 KiB, with the worker in a process of its own. Prints rows of JSON.

usage: calls_peer.py POSTHOUSED NATS_PORT SECONDS ROUNDS DEPTH [credentials]

With `credentials`, a caller and a worker that have credentials take turns with those that have an API key."""

import asyncio
import contextlib
import importlib.util
import json
import os
import pathlib
import statistics
import subprocess
import sys
import time

from posthouse import Agent
from posthouse.testing import Relay

PAYLOAD = os.urandom(1024)
IN_FLIGHT = 64
# The comparison of the history splits each round into so many turns.
TURNS = 10


async def certified_worker(file):
    await serve(Agent(credential=pathlib.Path(file)), "certified")


async def our_worker(settings):
    await serve(Agent(**json.loads(settings)), "echo")


async def serve(agent, skill):
    async def echo(call):
        return call.input

    async with agent:
        agent.skill(skill, concurrency=IN_FLIGHT)(echo)
        await agent.start()
        print(flush=True)
        await agent.serve()


async def nats_worker(address):
    """A work queue in files, whose push consumer answers on a plain subject and then acknowledges."""
    import nats

    connection = await nats.connect(address)
    stream = connection.jetstream()
    await stream.add_stream(name="work", subjects=["work"], retention="workqueue", storage="file")

    async def echo(message):
        await connection.publish(message.headers["answer"], message.data)
        await message.ack()

    await stream.subscribe("work", queue="workers", cb=echo, manual_ack=True)
    print(flush=True)
    await asyncio.Event().wait()


async def nats_caller(address):
    import nats

    connection, waiting = await nats.connect(address), {}
    stream, numbers = connection.jetstream(), iter(range(1 << 62))

    async def receive(message):
        waiting.pop(message.subject).set_result(message.data)

    await connection.subscribe("answers.*", cb=receive)

    async def call():
        subject = f"answers.{next(numbers)}"
        answer = waiting[subject] = asyncio.get_running_loop().create_future()
        await stream.publish("work", PAYLOAD, headers={"answer": subject})
        return await answer

    return call


@contextlib.contextmanager
def worker(kind, argument):
    with subprocess.Popen([sys.executable, __file__, kind, argument], stdout=subprocess.PIPE) as process:
        try:
            process.stdout.readline()
            yield process
        finally:
            process.terminate()


async def certified_caller(relay, stack):
    """Starts a worker and a caller with credentials, which end with the stack."""
    file = pathlib.Path(relay.directory, "worker.cred")
    file.write_text(relay.credential("worker", serves="certified"))
    stack.enter_context(worker("certified", file))
    agent = await stack.enter_async_context(Agent(credential=relay.credential("caller")))
    return lambda: agent.call("certified", PAYLOAD)


async def measure(call, lanes, seconds):
    """Calls a second, and their median in microseconds."""
    times, began = [], time.perf_counter()

    async def lane():
        while (start := time.perf_counter()) < began + seconds:
            assert await call() == PAYLOAD
            times.append(time.perf_counter() - start)

    await asyncio.gather(*(lane() for _ in range(lanes)))
    return len(times) / (time.perf_counter() - began), statistics.median(times) * 1e6


def spent(relay):
    """The relay's processor time so far, in microseconds."""
    tasks = pathlib.Path(f"/proc/{relay.pid}/task").glob("*/schedstat")
    return sum(int(path.read_text().split()[0]) for path in tasks) / 1000


async def turn(relay, agent, seconds):
    """Calls a second, and the relay's processor time for a call."""
    before = spent(relay)
    began = time.perf_counter()
    rate, _ = await measure(lambda: agent.call("echo", PAYLOAD), IN_FLIGHT, seconds)
    calls = rate * (time.perf_counter() - began)
    return rate, (spent(relay) - before) / calls


async def history_cost(program, seconds, rounds):
    """Compares a relay with the history of calls and one without. Short turns in changing order cancel out drift."""
    sides = {}
    rates = {"on": [], "off": []}
    costs = {"on": [], "off": []}
    async with contextlib.AsyncExitStack() as stack:
        for side, settings in (("on", {}), ("off", {"queues.history": 0})):
            relay = stack.enter_context(Relay(program=program, settings=settings))
            stack.enter_context(worker("ours", json.dumps(relay.settings("worker"))))
            sides[side] = (relay, await stack.enter_async_context(Agent(**relay.settings("caller"))))
            await turn(*sides[side], seconds)
        for number in range(rounds * TURNS):
            for side in sorted(sides, reverse=number % 2 == 1):
                rate, cost = await turn(*sides[side], 2 * seconds / TURNS)
                rates[side].append(rate)
                costs[side].append(cost)
    figures = {f"history {side}: calls/s": rates[side] for side in sides}
    figures |= {f"history {side}: relay's CPU us a call": costs[side] for side in sides}
    pairs = zip(rates["on"], rates["off"], strict=True)
    figures["history on: calls/s in % of off"] = [100 * on / off for on, off in pairs]
    return [{"name": name, "ours": statistics.median(values)} for name, values in figures.items()]


async def backlog(agent, relay, depth):
    """The relay's processor time for a call, in microseconds, when so many wait before a worker takes them."""
    # Until the last worker's stream is seen to have ended.
    await asyncio.sleep(0.5)
    before = spent(relay)
    calls = [asyncio.create_task(agent.call("echo", PAYLOAD, timeout=900)) for _ in range(depth)]
    await agent.submit("echo", PAYLOAD, key=f"behind {depth}")
    with worker("ours", json.dumps(relay.settings("worker"))):
        await asyncio.gather(*calls)
    return (spent(relay) - before) / depth


async def main(program, port, seconds, rounds, depth, *options):
    with Relay(program=program) as relay:
        async with Agent(**relay.settings("caller")) as agent:
            async with contextlib.AsyncExitStack() as workers:
                workers.enter_context(worker("ours", json.dumps(relay.settings("worker"))))
                callers = {"ours": lambda: agent.call("echo", PAYLOAD)}
                if "credentials" in options:
                    callers["certified"] = await certified_caller(relay, workers)
                if port != "0" and importlib.util.find_spec("nats"):
                    workers.enter_context(worker("nats", address := f"nats://127.0.0.1:{port}"))
                    callers["peer"] = await nats_caller(address)
                else:
                    print("bench: no JetStream beside it: it needs nats-server and nats-py", file=sys.stderr)
                rows = []
                for name, lanes, figure in [("calls/s, 64 in flight", IN_FLIGHT, 0), ("p50 in us, 1 in flight", 1, 1)]:
                    turns = [
                        [await measure(call, lanes, float(seconds)) for call in callers.values()]
                        for _ in range(int(rounds))
                    ]
                    medians = [statistics.median(turn[figure] for turn in side) for side in zip(*turns, strict=True)]
                    row = {"name": name, **dict(zip(callers, medians, strict=True))}
                    rows.append(row)
                    if "certified" in row:
                        certified = row.pop("certified")
                        rows.append(row | {"name": f"with credentials: {name}", "ours": certified})
            for count in (1000, int(depth)):
                rows.append(
                    {"name": f"relay's CPU us a call, {count} waiting", "ours": await backlog(agent, relay, count)}
                )
    rows += await history_cost(program, float(seconds), int(rounds))
    print(json.dumps(rows), flush=True)


if __name__ == "__main__":
    role = {"ours": our_worker, "certified": certified_worker, "nats": nats_worker}.get(sys.argv[1])
    asyncio.run(role(sys.argv[2]) if role else main(*sys.argv[1:]))
