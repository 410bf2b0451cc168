#!/usr/bin/env python3
"""The package on Windows Python, in Wine: python/tests/test_system.py, and workers that Ctrl-Break drains."""

# /// rows
# [windows-python]
# shows = "in Wine: files, Ctrl-C, drains by Ctrl-Break, .cmd servers"
# tier = "proof"
# needs = ["network", "module", "beds"]
# pages = true
# seconds = 900
# ///

import functools
import json
import os
import pathlib
import subprocess
import sys
import tomllib

from harness import beds
from harness.backend import BUILT_MODULE
from harness.node import ROOT
from harness.package import run_cases, use_package
from harness.serving import agent, settings

SKIPPED = 77
# The first start compiles the module.
SECONDS = 240

# These processes have no console. Windows delivers a console's Ctrl-Break in a new thread, as this does.
BREAK = """
import json, pathlib, signal, sys, threading, time
def press_break():
    while not pathlib.Path("begun").exists():
        time.sleep(0.05)
    signal.raise_signal(signal.SIGBREAK)
threading.Thread(target=press_break, daemon=True).start()
"""
BLOCKING_WORKER = """
import posthouse
with posthouse.BlockingAgent(**json.loads(sys.argv[1])) as agent:
    @agent.skill(sys.argv[2], attempts=1)
    def work(call):
        pathlib.Path("begun").touch()
        while agent.health.skills[sys.argv[2]].state != "draining":
            time.sleep(0.05)
        return call.input
    agent.serve(60)
"""
MCP_WORKER = """
from posthouse.integrations.mcp_worker import main
sys.argv[1:] = ["tools", "--grace", "60", "--", sys.executable, "server.py"]
main()
"""
MCP_SERVER = """
import json, pathlib, sys, time
tool = {"name": "echo", "inputSchema": {"type": "object"}}
for request in map(json.loads, sys.stdin):
    result = {"protocolVersion": "2025-06-18", "capabilities": {"tools": {}}, "tools": [tool]}
    if request["method"] == "tools/call":
        pathlib.Path("begun").touch()
        time.sleep(2)
        result = {"content": [], "structuredContent": request["params"]["arguments"]}
    if "id" in request:
        print(json.dumps({"jsonrpc": "2.0", "id": request["id"], "result": result}), flush=True)
"""


@functools.cache
def install_dependencies(folder):
    wanted = tomllib.loads((ROOT / "python/pyproject.toml").read_text())["project"]["optional-dependencies"]["wasm"]
    platform = ["--platform", "win_amd64", "--python-version", "3.11", "--only-binary", ":all:"]
    beds.run(sys.executable, "-m", "pip", "install", "--no-compile", "--target", folder, *platform, *wanted, **beds.PIP)
    return folder


def start(case, *arguments, **variables):
    folder = pathlib.Path(case.relay.directory, case.name)
    folder.mkdir()
    (folder / "server.py").write_text(MCP_SERVER)
    module = os.environ.get("POSTHOUSE_AGENT_MODULE", str(BUILT_MODULE))
    own = {"POSTHOUSE_BACKEND": "auto", "POSTHOUSE_AGENT_LIBRARY": "", "POSTHOUSE_AGENT_MODULE": module}
    packages = install_dependencies(f"{case.relay.directory}/packages")
    own["PYTHONPATH"] = f"Z:{ROOT}/python;Z:{packages}"
    process = subprocess.Popen(
        [beds.FOLDER / "bin/wine", beds.FOLDER / "windows/python.exe", *arguments],
        cwd=folder,
        env=os.environ | own | variables,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        errors="replace",
    )
    case.enter_context(process)
    case.callback(process.kill)
    return process


def check_exit(case, process):
    output = process.communicate(timeout=SECONDS)[0]
    case.check(f"{case.name} exits with status 0", process.returncode == 0, output[-1400:])
    case.check("and without a traceback", "Traceback" not in output, output[-1400:])


def check_drain(case, process, skill):
    request = {"text": "日本\r\n" * 50_000}
    result = agent(case, "caller").call(skill, request, timeout=SECONDS)
    case.same(f"{case.name} finishes its running call after Ctrl-Break", result, request)
    check_exit(case, process)


def system_tests(case):
    check_exit(case, start(case, ROOT / "python/tests/test_system.py"))


def blocking_worker(case):
    worker = start(case, "-c", BREAK + BLOCKING_WORKER, json.dumps(settings(case, "worker")), case.name)
    check_drain(case, worker, case.name)


def mcp_worker(case):
    relay = {"POSTHOUSE_URL": case.relay.api_url, "POSTHOUSE_API_KEY": case.relay.api_key}
    check_drain(case, start(case, "-c", BREAK + MCP_WORKER, POSTHOUSE_DATA_DIR="état 日本", **relay), "tools-echo")


if __name__ == "__main__":
    options = use_package(__doc__)
    if not beds.is_installed("installers", "windows"):
        print("SKIP windows-python: NOT RUN: the test bed is missing (ops/dev/beds installers windows)")
        sys.exit(SKIPPED)
    sys.exit(run_cases("windows-python", options, [system_tests, blocking_worker, mcp_worker]))
