"""A caller and a worker that are written from docs/specification alone, and share no code with Posthouse.

    async with connect(Credential(text)) as session:
        await Worker(session, "greet", handler).serving()
        print(await Caller(session, "acme/greet").call("Good morning"))

Each module names the pages that it implements. Change this package from those pages, and never from an SDK's source:
Tests/System/calls/spec_client.py then shows that the pages are enough.

As the specification allows, the client leaves out lanes, reconnection, records, agents without a credential, imported
secrets, the memory of replays, groups, delays, progress and peers. It signs in with an API key at the first URL.
"""

from .caller import Caller
from .credentials import Credential
from .errors import CallError
from .lease import Call
from .session import connect
from .worker import Worker

__all__ = ["Call", "CallError", "Caller", "Credential", "Worker", "connect"]
