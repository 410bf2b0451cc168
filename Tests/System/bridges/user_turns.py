#!/usr/bin/env python3
"""Behind one user's --jobs jobs, another user's job starts within two turns: through the SDK, and through the gateway.

The skill has one slot, and each of its calls ends when the test says so. So the test counts turns, and not time."""

# /// rows
# [user-turns]
# shows = "a user starts within two turns behind another's 10,000 jobs"
# cores = 1
# pages = true
# seconds = 600
# ///

import asyncio
import concurrent.futures
import sys
from collections.abc import Callable
from typing import Any

from harness.gateway import Gateway
from harness.node import poll
from harness.package import SOON, Case, run_cases, use_package
from harness.serving import shown

ARGUMENTS = use_package(__doc__, jobs="10000")

from posthouse import BlockingAgent, Call  # noqa: E402

HEAVY = "alice"
LIGHT = "bob"
MOST_TURNS = 2
SUBMITTERS = 8


class Turns:
    """Serves the case's skill. `users` has the user of each call that has started."""

    def __init__(self, case: Case) -> None:
        self.users: list[str | None] = []
        self._ended = 0
        worker = BlockingAgent(credential=case.relay.credential("worker", case.name)).open()
        case.callback(worker.close, 0)
        worker.skill(case.name, concurrency=1)(self._handle)
        worker.start()

    async def _handle(self, call: Call[Any]) -> None:
        self.users.append(call.caller.user)
        while len(self.users) > self._ended:
            await asyncio.sleep(0.005)

    def take(self, count: int) -> list[str | None]:
        """Ends so many calls, and returns the users of those that follow the running one."""
        self._ended += count
        assert poll(SOON, lambda: len(self.users) > self._ended, 0.005), f"{len(self.users)} calls have started"
        return self.users[-count:]


def check_turns(case: Case, turns: Turns, submit: Callable[[str], object]) -> None:
    count = int(ARGUMENTS.jobs)
    with concurrent.futures.ThreadPoolExecutor(SUBMITTERS) as pool:
        list(pool.map(submit, [HEAVY] * count))
    figures = shown(case)
    case.same(f"{case.name}: {count:,} jobs of one user are open", figures["waiting"] + figures["running"], count)
    for when in ("the first job", "a later job"):
        submit(LIGHT)
        users = turns.take(MOST_TURNS)
        case.check(f"{case.name}: {when} of another user starts within two turns", LIGHT in users, users)
        case.same(f"{case.name}: the first user then has every turn", set(turns.take(20)), {HEAVY})


def sdk(case: Case) -> None:
    turns = Turns(case)
    site = case.enter_context(BlockingAgent(credential=case.relay.credential("site")))
    check_turns(case, turns, lambda user: site.submit(case.name, user=user))


def gateway(case: Case) -> None:
    turns = Turns(case)
    options = ["--skill", case.name, "--protocols", "http", "--user-rate", "1000000"]
    server = case.enter_context(Gateway(case.relay.credential("gateway"), *options))
    clients = {user: server.client(user) for user in (HEAVY, LIGHT)}
    assert poll(SOON, lambda: clients[HEAVY].get("/skills").json()["skills"]), server.log()

    def submit(user: str) -> None:
        response = clients[user].post(f"/skills/acme/{case.name}", headers={"Prefer": "respond-async"})
        assert response.status_code == 202, response.text

    check_turns(case, turns, submit)


if __name__ == "__main__":
    if not ARGUMENTS.jobs.isdecimal() or int(ARGUMENTS.jobs) < 100:
        sys.exit("--jobs must be a number of at least 100")
    sys.exit(run_cases("user-turns", ARGUMENTS, [sdk, gateway]))
