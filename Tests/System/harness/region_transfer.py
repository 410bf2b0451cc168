"""A large job on the slow links of harness.region_lab, beside another tenant's small jobs."""

import dataclasses
import math

from harness.region_jobs import Agents, History, Jobs, Order

MIB = 32.0
MBITS = 20.0
LOSS_PERCENT = 0.5
SMALL_JOBS_PER_SECOND = 4
SMALL_BYTES = 200


@dataclasses.dataclass
class Transfer:
    large: History
    neighbour: History
    failovers: list

    @property
    def seconds(self):
        return self.large.outcomes[-1].seconds

    def small_seconds(self, fraction):
        """The time within which this fraction of the small jobs has ended."""
        times = sorted(outcome.seconds for outcome in self.neighbour.outcomes if outcome.order.request_bytes)
        return times[math.ceil(fraction * len(times)) - 1]


def slow_down(lab, mbits=MBITS, loss_percent=LOSS_PERCENT):
    lab.wan.limit(mbits * 1e6)
    lab.wan.lose(loss_percent / 100)


async def transfer(lab, case, mib=MIB, is_keyed=True):
    """`case` is near-request, near-result, far-request or far-result; the second word says what is large.

    The large job's queue is owned in eu. Both tenants' callers and workers are in eu (near), or in us and ap (far).
    The other tenant has a queue in each region, and one job that runs throughout."""
    distance, large_part = case.split("-")
    caller, worker = {"near": ("eu", "eu"), "far": ("us", "ap")}[distance]
    large = Jobs(lab, await lab.tenant(f"large-{case}"))
    small = Jobs(lab, await lab.tenant(f"small-{case}"))
    large_skill = await lab.skill_owned_in("eu", f"large-{case}", "work")
    small_skills = [await lab.skill_owned_in(region, f"small-{case}", "work") for region in lab.regions]
    earlier = lab.failovers()
    for jobs, skills in ((large, [large_skill]), (small, small_skills)):
        await jobs.run(worker, Agents.serve, skills)
        for skill in skills:
            await jobs.run(caller, Agents.call, Order(skill, timeout=60))

    # At 200 ms and 0.5 % loss, cubic needs about 8 s for each MiB, and a payload crosses up to three links in turn.
    timeout = 45 + 25 * mib
    await small.run(caller, Agents.start, Order(small_skills[0], seconds=None, timeout=timeout + 180))
    await small.until_started()
    orders = [Order(skill, request_bytes=SMALL_BYTES) for skill in small_skills]
    await small.run(caller, Agents.repeat, orders, SMALL_JOBS_PER_SECOND)
    size = {f"{large_part}_bytes": round(mib * 2**20)}
    await large.run(caller, Agents.call, Order(large_skill, is_keyed=is_keyed, timeout=timeout, **size))
    neighbour = await small.finish()
    return Transfer(await large.finish(), neighbour, [line for line in lab.failovers() if line not in earlier])
