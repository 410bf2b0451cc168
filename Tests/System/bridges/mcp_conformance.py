#!/usr/bin/env python3
"""The official MCP conformance suite fails no check through Posthouse that it passes directly.

The requests pass nginx with TLS, two replicas of posthouse-gateway in turn, and two workers. The suite sends no
token, so nginx adds one.

The suite's version 0.2.0 requires Node.js 22. With the test server of `mcp` 2.3.0, so many checks pass and fail:

                              2025-11-25   2026-07-28
    directly                  84, 0        169, 25
    `mcp_skill.handler`       81, 0        169, 25
    posthouse-http-worker     81, 0        170, 24

The three missing checks are about resuming a POST's stream, which is optional. The test server fails only for its lack
of tasks, and posthouse-http-worker refuses an unknown task itself.

    MCP_CONFORMANCE='npx --yes @modelcontextprotocol/conformance@0.2.0' ops/dev/test '*mcp-conformance'

--suite COMMAND   the program of the npm package @modelcontextprotocol/conformance; default: $MCP_CONFORMANCE
--server FILE     the Python SDK's server for that suite; default: from the SDK's source package on PyPI
--only MODE       `handler`: each worker contains the server; `service`: posthouse-http-worker reaches it over HTTP
--revisions LIST  the revisions of MCP; default: both
--scenario NAME   one scenario in place of all that a revision requires"""

# /// rows
# [mcp-conformance]
# shows = "the official MCP suite, directly and through two gateways (npm)"
# tier = "proof"
# needs = ["network"]
# pages = true
# seconds = 900
# ///

import asyncio
import collections
import contextlib
import functools
import importlib.metadata
import importlib.util
import logging
import pathlib
import socket
import subprocess
import sys
import tarfile
import tempfile
import warnings

from harness.assistant import Program
from harness.gateway import Replicas
from harness.mcp_sdk import use_sdk
from harness.mcp_suite import MISSING, OPTIONS, REVISIONS, count, run_suite
from harness.node import Report
from harness.package import use_package
from harness.proxy import nginx_configuration, reserved_address, running

TITLE = "mcp-conformance"
MODES = ("handler", "service")
WORKERS = ("first", "second")
# The gateway cannot resume the stream of a POST, which is optional. These checks need not pass, but must not fail.
RESUMPTION = ("server-sse-priming-event", "server-sse-retry-field", "server-sse-disconnect-resume")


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
    return module


@contextlib.asynccontextmanager
async def http_service(file, requests):
    """Serves as the server's own command does. `requests` counts the POSTs by the URL's query."""
    import uvicorn

    module = load_server(file, "service")
    app = module.mcp.streamable_http_app(event_store=module.event_store, retry_interval=100)

    async def count(scope, receive, send):
        if scope.get("method") == "POST":
            requests[scope["query_string"].decode()] += 1
        await app(scope, receive, send)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = uvicorn.Server(uvicorn.Config(count, log_level="critical", timeout_graceful_shutdown=1))
        serving = asyncio.create_task(server.serve([listener]))
        try:
            yield f"http://127.0.0.1:{listener.getsockname()[1]}/mcp"
        finally:
            server.should_exit = True
            await serving


@contextlib.contextmanager
def tls_tunnel(replicas):
    """Yields a plain URL whose bytes go unchanged into TLS, as the suite's checks of headers cannot use https."""
    with reserved_address() as address:
        stream = f"""stream {{ server {{
            listen {address};
            proxy_pass {replicas.address};
            proxy_ssl on;
            proxy_ssl_verify on;
            proxy_ssl_name localhost;
            proxy_ssl_trusted_certificate {replicas.authority};
        }} }}"""
        with running("nginx", nginx_configuration(stream, ""), address):
            yield f"http://{address}"


def report_totals(report, title, checks):
    failed = count(checks, "FAILURE")
    report.number(f"{title} {count(checks, 'SUCCESS').total()} pass, {failed.total()} fail")
    if failed:
        print(f"     {title}: failures in {', '.join(sorted({scenario for scenario, _ in failed}))}")


def compare(report, title, direct, bridged):
    report_totals(report, title, bridged)
    required = [one for one in direct if one["id"] not in RESUMPTION]
    missing = count(required, "SUCCESS") - count(bridged, "SUCCESS")
    report.check(f"{title}: what passes directly passes through the gateway", not missing, sorted(missing))
    further = count(bridged, "FAILURE") - count(direct, "FAILURE")
    report.check(f"{title}: nothing else fails", not further, sorted(further))
    for one in bridged:
        if one["status"] != "SUCCESS" and (one["scenario"], one["id"]) in missing | further:
            print(f"     {one['status']} {one['id']}: {one.get('errorMessage')} {one.get('details')!s:.600}")


def counted(handler, requests, name):
    @functools.wraps(handler)
    async def answer(call):
        requests[name] += 1
        return handler(call)

    return answer


async def start_handlers(stack, credential, file, requests):
    from posthouse import Agent
    from posthouse.integrations import mcp_skill

    for name in WORKERS:
        worker = await Agent(credential=credential).open()
        stack.push_async_callback(worker.close, 0)
        worker.skill("handler")(counted(mcp_skill.handler(load_server(file, name).mcp), requests, name))
        await worker.start()


async def start_http_workers(stack, credential, url):
    command = [sys.executable, "-m", "posthouse.integrations.http_worker", "service", "--mcp"]
    workers = [Program(stack, [*command, f"{url}?{name}"], {"CREDENTIAL": credential}) for name in WORKERS]
    for worker in workers:
        await asyncio.to_thread(worker.serving)
    return workers


async def run(a, report, relay, file):
    modes = a.only.split(",") if a.only else MODES
    requests = collections.Counter()
    async with contextlib.AsyncExitStack() as stack:
        service = await stack.enter_async_context(http_service(file, requests))
        direct = {one: await asyncio.to_thread(run_suite, a, service, one) for one in a.revisions.split(",")}
        for revision, checks in direct.items():
            report_totals(report, f"{revision} directly", checks)
            report.check(f"{revision}: the suite works directly", a.scenario or count(checks, "SUCCESS").total() >= 50)
        options = ["--skill", "acme/*", "--protocols", "mcp", "--access-log"]
        replicas = stack.enter_context(Replicas(relay.credential("gateway"), *options, as_user="alice"))
        url = stack.enter_context(tls_tunnel(replicas))
        credential = relay.credential("worker", MODES)
        workers = await start_http_workers(stack, credential, service) if "service" in modes else []
        if "handler" in modes:
            await start_handlers(stack, credential, file, requests)
        for mode in modes:
            path = f"/mcp/acme/{mode}"
            requests.clear()
            for revision, checks in direct.items():
                bridged = await asyncio.to_thread(run_suite, a, url + path, revision)
                compare(report, f"{revision} {mode}", checks, bridged)
            # Only sessions spread over the workers. Without a session, one user's requests prefer one worker.
            if REVISIONS[0] in direct and not a.scenario:
                report.check(f"{mode}: both workers have served", set(requests) == set(WORKERS), dict(requests))
                shares = [gateway.log().count(path) for gateway in replicas.gateways]
                report.check(f"{mode}: the gateways have taken turns", min(shares) > sum(shares) / 3, shares)
        logs = "".join(program.log() for program in (replicas, *workers))
        report.check(
            "no program has logged an exception", "Traceback" not in logs, logs.partition("Traceback")[2][:3000]
        )


def main() -> int:
    a = use_package(__doc__, sdk="gateway", server="", **OPTIONS)
    report = Report(TITLE)
    if not a.suite:
        return report.skip(MISSING)
    use_sdk(a.sdk, TITLE)
    from posthouse.testing import Relay

    warnings.filterwarnings("ignore", ".*deprecated")
    logging.disable(logging.ERROR)
    with Relay() as relay:
        asyncio.run(run(a, report, relay, a.server or download_server()))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
