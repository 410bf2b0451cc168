"""The measurements. Each runs once on new servers, and returns its figures by name. Every figure is a cost.

The servers have no TLS and no memory limit. Memory is the growth of the resident set. Idle CPU time counts from 2 to
6 s after the agents have started, and from 3 to 6 s after they are killed. The figures of the network require root,
for a network namespace."""

import os
import time
from collections.abc import Callable
from typing import NamedTuple

from agent_programs import ORDER, SKILL, Plan, fetcher, order, prober, readers, submitter, workers
from harness.program import Program
from harness.usage import Metered, Usage, watch
from system import Account, System

Figures = dict[str, float]

PROMPT = os.urandom(100_000)
JOB_BYTES = 100
STORED_TOKENS = 1_000
SKILLS_OF_AGENT = 100
SKILLS_OF_TENANT = 500


class IdleFleet(NamedTuple):
    """Agents that serve, and what they have added to the usage of the servers and of their own process."""

    program: Program
    servers: Usage
    agents: Usage
    figures: Figures


def one_worker(system: System) -> tuple[Account, Program]:
    account = system.create_account("acme")
    worker = system.run(workers, [Plan(account, [SKILL])])
    worker.step()
    worker.step()
    return account, worker


def restart(system: System, probe: Program) -> Figures:
    probe.step()
    began = time.monotonic()
    system.restart()
    probe.step()
    return {"kill -9 to answers, s": time.monotonic() - began}


def idle_fleet(system: System, count: int, skills_each: int) -> IdleFleet:
    plans = []
    for first in range(0, count, skills_each):
        if first % SKILLS_OF_TENANT == 0:
            account = system.create_account(f"t{first}")
        plans.append(Plan(account, [f"s{number}" for number in range(first, min(first + skills_each, count))]))
    program = system.run(workers, plans)
    program.step()
    empty = system.usage()
    bare = program.usage()
    program.step()
    time.sleep(2)
    servers, agents = watch(4, system, program)
    figures = {
        "server's CPU, % of a core": servers.percent,
        "agents' CPU, % of a core": agents.percent,
        "network, kB/s": servers.network / servers.seconds / 1e3,
    }
    held = system.usage() - empty
    own = program.usage() - bare
    figures |= restart(system, system.run(prober, plans[:: max(1, len(plans) // 10)]))
    return IdleFleet(program, held, own, figures)


def idle_skills(system: System, count: int) -> Figures:
    """Agents serve 100 skills each, without calls. The server is killed and started, and then the agents are killed."""
    fleet = idle_fleet(system, count, SKILLS_OF_AGENT)
    fleet.program.kill()
    time.sleep(3)
    return fleet.figures | {
        "server's memory, kB/skill": fleet.servers.resident / count / 1e3,
        "agents' memory, kB/skill": fleet.agents.resident / count / 1e3,
        "abandoned: server's CPU, % of a core": watch(3, system)[0].percent,
    }


def idle_agents(system: System, count: int) -> Figures:
    """Each agent serves one skill, without calls."""
    fleet = idle_fleet(system, count, 1)
    return fleet.figures | {
        "server's memory, kB/agent": fleet.servers.resident / count / 1e3,
        "server's descriptors/agent": fleet.servers.descriptors / count,
        "own memory, kB/agent": fleet.agents.resident / count / 1e3,
        "own threads/agent": fleet.agents.threads / count,
        "own descriptors/agent": fleet.agents.descriptors / count,
    }


def slow_calls(system: System, count: int) -> Figures:
    """Calls with prompts of 100 kB wait for their handlers."""
    account, worker = one_worker(system)
    caller = system.run(readers, account, count, order(2, 180, PROMPT))
    caller.step()
    owners: dict[str, Metered] = {"server": system, "worker": worker, "caller": caller}
    before = {name: owner.usage() for name, owner in owners.items()}
    caller.step()
    time.sleep(1)
    figures = {"server's CPU, us/prompt": (system.usage() - before["server"]).cpu / count * 1e6}
    for name, waiting in zip(owners, watch(3, *owners.values()), strict=True):
        figures[f"waiting: {name}'s CPU, % of a core"] = waiting.percent
        figures[f"waiting: {name}'s memory, kB/call"] = (owners[name].usage() - before[name]).resident / count / 1e3
    return figures | {"failed calls": caller.step()}


def stored_jobs(system: System, count: int) -> Figures:
    """Jobs of 100 bytes wait for a worker. The server is killed and started."""
    account, worker = one_worker(system)
    worker.step()
    caller = system.run(submitter, account, count, order(prompt=bytes(JOB_BYTES - ORDER.size)))
    caller.step()
    before = system.usage()
    caller.step()
    grown = system.usage() - before
    figures = {"server's CPU, us/job": grown.cpu / count * 1e6, "server's memory, B/job": grown.resident / count}
    figures |= restart(system, system.run(submitter, account, 1, order()))
    restarted = system.usage()
    return figures | {"restart: CPU, s": restarted.cpu, "restart: peak memory, MB": restarted.peak / 1e6}


def stored_streams(system: System, count: int) -> Figures:
    """Jobs store 1,000 tokens each, side by side. Their streams are fetched one at a time."""
    account, _ = one_worker(system)
    figures = {}
    for name, pause in (("written at once", 0), ("written at 100/s", 0.01)):
        caller = system.run(fetcher, account, count, STORED_TOKENS, pause)
        caller.step()
        # Posthouse holds recent pieces in memory for 2 s.
        time.sleep(3)
        before = system.usage()
        caller.step()
        used = system.usage() - before
        figures[f"{name}: server's CPU, ms/fetch"] = used.cpu / count * 1e3
        figures[f"{name}: ms/fetch"] = used.seconds / count * 1e3
    return figures


class Row(NamedTuple):
    measure: Callable[[System, int], Figures]
    size: int


ROWS = {
    "skills": Row(idle_skills, 2_000),
    "agents": Row(idle_agents, 200),
    "slow": Row(slow_calls, 1_000),
    "jobs": Row(stored_jobs, 50_000),
    "fetch": Row(stored_streams, 50),
}
