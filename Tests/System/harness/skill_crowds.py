"""Agents that serve hundreds of skills each."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from harness.bulk_skills import description_of
from harness.load_meter import echo
from harness.relay import Tenant

if TYPE_CHECKING:
    from posthouse import Agent

SKILLS_OF_AGENT = 500


async def serve(tenant: Tenant, numbers: Iterable[int]) -> "Agent":
    worker = await tenant.agent("worker").open()
    for number in numbers:
        worker.skill(f"s{number}", description=description_of(number))(echo)
    await worker.start()
    return worker
