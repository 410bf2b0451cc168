"""Runs the commands of agent_directory.py. Commands and answers are lines of JSON. Arguments: URL API_KEY."""

import itertools
import json
import os
import sys

from posthouse import BlockingAgent, PosthouseError

agents: list[BlockingAgent] = []


def open_agent(name: str, directory: str) -> list[str]:
    agent = BlockingAgent(name, *sys.argv[1:], data_dir=directory).open()
    agents.append(agent)
    return [agent.fingerprint, agent.skill_secret]


def flood(prefix: str) -> None:
    """Answers with the number of each pin that is stored, until one fails."""
    for number in itertools.count():
        agents[-1].trust(f"{prefix}{number}", "acme", "ab" * 32)
        print(number, flush=True)


COMMANDS = {
    "open": open_agent,
    "close": lambda: agents.pop().close(),
    "backend": lambda: agents[-1].health.backend,
    "call": lambda skill: agents[-1].call(skill, "hello", timeout=30),
    "pin": lambda skill, fingerprint: agents[-1].trust_skill(skill, fingerprint),
    "root": lambda tenant, fingerprint: agents[-1].trust_tenant(tenant, fingerprint),
    "flood": flood,
    "chdir": os.chdir,
}

for line in sys.stdin:
    command, *words = json.loads(line)
    try:
        answer = COMMANDS[command](*words)
    except PosthouseError as error:
        answer = {"code": error.code, "reason": error.reason, "text": str(error)}
    print(json.dumps(answer), flush=True)
