"""Members of channels that have credentials."""

import os
from typing import Any

from harness.credentials import Root
from harness.package import Case


def new_root(case: Case, tenant: str = "acme") -> Root:
    relay = case.relay
    programs = os.path.dirname(os.environ["POSTHOUSED"])
    return Root(programs, relay.directory, f"{relay.directory}/admin.sock", relay.api_url, tenant)


def certified(case: Case, credential: str, name: str, replica: int = 1, **changes: object) -> Any:  # noqa: ANN401
    """An agent that signs in with its credential's own API key. Each replica has a directory of its own."""
    return case.client(f"{name}-{replica}", identity=name, credential=credential, api_key=None, **changes)


def verified(channel: Any) -> list[str]:  # noqa: ANN401
    """The names of the channel's verified members."""
    return [one.name for one in channel.roster() if one.is_verified]
