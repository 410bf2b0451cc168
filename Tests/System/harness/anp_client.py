"""Finds an agent by ANP and calls its skills, with the SDK of .venv-mcp/mcp-2. A line of JSON for each call: its result
or error.   usage: anp_client.py URL SKILL=ARGUMENTS ..."""

import asyncio
import json
import logging
import pathlib
import sys
import tempfile

from anp.authentication import DIDWbaAuthHeader, create_did_wba_document
from anp.openanp import RemoteAgent

logging.disable(logging.CRITICAL)


async def main(home: pathlib.Path) -> None:
    document, keys = create_did_wba_document("localhost", 9800, path_segments=["user", "x"])
    (home / "did.json").write_text(json.dumps(document))
    (home / "key.pem").write_bytes(next(iter(keys.values()))[0])
    auth = DIDWbaAuthHeader(did_document_path=str(home / "did.json"), private_key_path=str(home / "key.pem"))
    agent = await RemoteAgent.discover(sys.argv[1], auth)
    for word in sys.argv[2:]:
        skill, _, arguments = word.partition("=")
        try:
            answer = {"result": await agent.call(skill, **json.loads(arguments))}
        except Exception as error:
            answer = {"error": str(error)}
        print(json.dumps(answer), flush=True)


with tempfile.TemporaryDirectory() as name:
    asyncio.run(main(pathlib.Path(name)))
