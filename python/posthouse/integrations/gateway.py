"""Offers skills over plain HTTP, MCP and A2A. The gateway holds a credential, and reads the calls that it passes on.

posthouse-gateway --skill translate --skill 'pdf-*'
"""

from __future__ import annotations

import asyncio
import logging
import sys

from ..agent import Agent
from ..errors import PosthouseError
from ._commands import agent_name
from ._gateway.options import Options, parse


async def _serve(options: Options) -> None:
    # These modules require the extra `gateway`, and `--help` does not.
    from ._gateway.app import application
    from ._gateway.context import Gateway
    from ._gateway.server.serve import serve

    async with Agent(agent_name("gateway")) as agent:
        gateway = Gateway(agent, options)
        async with application(gateway) as app:
            await serve(app, gateway)


def main() -> None:
    """Runs the program."""
    options = parse(sys.argv[1:])
    logging.basicConfig(level=logging.WARNING, format="posthouse-gateway: %(message)s")
    logging.getLogger("posthouse").setLevel(logging.INFO)
    try:
        asyncio.run(_serve(options))
    except ImportError as error:
        sys.exit(f"posthouse-gateway: a package is missing or too old ({error}): run pip install 'posthouse[gateway]'")
    except (PosthouseError, ValueError, OSError) as error:
        sys.exit(f"posthouse-gateway: {error}")
    except KeyboardInterrupt:
        sys.exit(130)


if __name__ == "__main__":
    main()
