#!/usr/bin/env python3
"""The official MCP conformance suite fails no check through two replicas that it passes directly.

--suite COMMAND  the program of the npm package @modelcontextprotocol/conformance; default: $MCP_CONFORMANCE
--server FILE    the Python SDK's server for that suite; default: from the SDK's source package on PyPI"""

import asyncio
import collections
import contextlib
import functools
import importlib.metadata
import importlib.util
import json
import logging
import os
import pathlib
import re
import shlex
import socket
import subprocess
import sys
import tarfile
import tempfile
import warnings

from kit.mcp_sdk import use_sdk
from kit.node import Report
from kit.package import use_package

TITLE = "mcp-conformance"
REVISIONS = ("2025-11-25", "2026-07-28")
PACKAGE = "@modelcontextprotocol/conformance@0.2.0-alpha.11"


def download_server() -> pathlib.Path:
    file = pathlib.Path(sys.prefix, "everything_server.py")
    if not file.exists():
        version = importlib.metadata.version("mcp")
        with tempfile.TemporaryDirectory() as folder:
            options = ["--quiet", "--no-deps", "--no-binary", "mcp", "--dest", folder]
            subprocess.run([sys.executable, "-m", "pip", "download", *options, f"mcp=={version}"], check=True)
            with tarfile.open(f"{folder}/mcp-{version}.tar.gz") as archive:
                path = f"mcp-{version}/examples/servers/everything-server/mcp_everything_server/server.py"
                file.write_bytes(archive.extractfile(path).read())
    return file


def load_server(file, name):
    """Each copy of the module has a server and state of its own."""
    spec = importlib.util.spec_from_file_location(name, file)
    module = sys.modules[name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module.mcp


@contextlib.asynccontextmanager
async def listening(app):
    import uvicorn

    with socket.create_server(("127.0.0.1", 0)) as listener:
        serving = asyncio.create_task(uvicorn.Server(uvicorn.Config(app, log_level="critical")).serve([listener]))
        try:
            yield f"http://127.0.0.1:{listener.getsockname()[1]}/mcp"
        finally:
            serving.cancel()


async def run_suite(command, url, revision):
    """The checks, each with its scenario."""
    with tempfile.TemporaryDirectory() as folder:
        line = [*shlex.split(command), "server", "--url", url, "--requirements", revision, "--output-dir", folder]
        done = await asyncio.to_thread(subprocess.run, line, capture_output=True, text=True, timeout=600)
        checks = [
            check | {"scenario": re.sub(r"-\d{4}-\d\d-\d\dT.*", "", file.parent.name)}
            for file in pathlib.Path(folder).rglob("checks.json")
            for check in json.loads(file.read_text())
        ]
    if not checks:
        raise RuntimeError(f"the suite has run no check: {done.stderr[-1000:]}")
    return checks


def compare(report, revision, direct, bridged):
    def count(checks, status):
        return collections.Counter((one["scenario"], one["id"]) for one in checks if one["status"] == status)

    passed = count(direct, "SUCCESS")
    report.check(f"{revision}: the suite works directly", passed.total() >= 50, passed.total())
    missing = passed - count(bridged, "SUCCESS")
    report.check(f"{revision}: what passes directly passes through the skill", not missing, sorted(missing))
    further = count(bridged, "FAILURE") - count(direct, "FAILURE")
    reasons = [(one["id"], one.get("errorMessage")) for one in bridged if (one["scenario"], one["id"]) in further]
    report.check(f"{revision}: nothing else fails", not further, reasons)
    for way, checks in (("directly", direct), ("bridged", bridged)):
        failed = count(checks, "FAILURE")
        report.numbers.append(f"{revision} {way} {count(checks, 'SUCCESS').total()} pass, {failed.total()} fail")
        if failed:
            print(f"     {revision} {way}: failures in {', '.join(sorted({scenario for scenario, _ in failed}))}")


def counted(handler, calls, name):
    @functools.wraps(handler)
    async def count(call):
        calls[name] += 1
        return handler(call)

    return count


async def run(a, report, relay, file):
    from kit.mcp_gateway import Gateway
    from posthouse import Agent
    from posthouse.integrations import mcp_skill

    async with listening(load_server(file, "direct").streamable_http_app()) as url:
        direct = {revision: await run_suite(a.suite, url, revision) for revision in REVISIONS}
    calls = collections.Counter()
    credential = relay.credential("worker", "everything")
    async with contextlib.AsyncExitStack() as stack:
        for name in ("first", "second"):
            worker = await Agent(credential=credential).open()
            stack.push_async_callback(worker.close, 0)
            worker.skill("everything")(counted(mcp_skill.handler(load_server(file, name)), calls, name))
            await worker.start()
        caller = await stack.enter_async_context(Agent(credential=relay.credential("gateway")))
        url = await stack.enter_async_context(listening(stack.enter_context(Gateway(caller, "everything").app())))
        for revision in REVISIONS:
            calls.clear()
            compare(report, revision, direct[revision], await run_suite(a.suite, url, revision))
            report.check(f"{revision}: both replicas have served", len(calls) == 2, dict(calls))


def main() -> int:
    a = use_package(__doc__, sdk="mcp-2", suite=os.environ.get("MCP_CONFORMANCE", ""), server="")
    report = Report(TITLE)
    if not a.suite:
        return report.skip(f"the suite comes from npm: set MCP_CONFORMANCE='npx --yes {PACKAGE}'")
    use_sdk(a.sdk, TITLE)
    from posthouse.testing import Relay

    warnings.filterwarnings("ignore", ".*deprecated")
    logging.disable(logging.ERROR)
    with Relay() as relay:
        asyncio.run(run(a, report, relay, a.server or download_server()))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
