"""A node with thousands of listed, idle skills, whose names are as long as names can be."""

import concurrent.futures
import dataclasses
import functools
from collections.abc import Callable

import grpc
from harness.node import Node, dial, poll

# A loop holds at most 1,024 queues of a tenant.
SKILLS_OF_TENANT = 1000


@dataclasses.dataclass
class ManySkills:
    """A tenant's API key, and the full names of its skills."""

    key: str
    names: list[str]


def _publish(publish: Callable[..., None], name: str) -> None:
    def is_published() -> bool:
        try:
            publish(name, description="An idle skill.")
        except grpc.RpcError as error:
            # The node limits the rate at which a key opens streams.
            if error.code() != grpc.StatusCode.RESOURCE_EXHAUSTED:
                raise
            return False
        return True

    if not poll(60, is_published):
        raise TimeoutError(f"the node keeps refusing skill {name}")


def publish_skills(node: Node, count: int = 10_000) -> dict[str, ManySkills]:
    """Creates tenants with `count` skills in all, and returns them by name."""
    # This import loads the stubs, which must come after the SDK in a test that uses both.
    from harness.catalogue_client import CatalogueClient

    tenants = {}
    for first in range(0, count, SKILLS_OF_TENANT):
        tenant = f"tenant-{first // SKILLS_OF_TENANT:02}-".ljust(63, "x")
        numbers = range(first, min(first + SKILLS_OF_TENANT, count))
        names = [f"{tenant}/" + f"skill-{number:05}-".ljust(128, "x") for number in numbers]
        tenants[tenant] = ManySkills(node.create_tenant(tenant), names)
        with dial(node.grpc) as channel, concurrent.futures.ThreadPoolExecutor(64) as pool:
            client = CatalogueClient(channel, node.token(tenants[tenant].key))
            list(pool.map(functools.partial(_publish, client.publish), names))
    return tenants
