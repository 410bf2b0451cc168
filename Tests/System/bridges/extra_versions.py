#!/usr/bin/env python3
"""Installs extras of the Python package at one end of their ranges, and runs their own tests with those versions.

--extras NAMES     the extras of one environment, with commas between them
--resolution NAME  lowest-direct or highest, as uv has them"""

# /// rows
# [defaults]
# needs = ["network"]
# reads = ["Tests/System/bridges", "python/tests", "pyproject.toml"]
# pages = true
# seconds = 1200
# [gateway-oldest]
# shows = "the gateway and the HTTP worker with the floors of their extra"
# args = "--extras gateway"
# [gateway-crewai-newest]
# shows = "the gateway and CrewAI in one environment, with the newest versions"
# args = "--extras gateway,crewai --resolution highest"
# ["{each}-oldest"]
# each = ["langchain", "openai-agents", "pydantic-ai"]
# shows = "the adapter of {each} with the floor of its extra"
# args = "--extras {each}"
# ///

import os
import subprocess
import sys
import tempfile

from harness.extras import UV, floors, for_skills, requirements, resolve
from harness.node import ROOT, Report, arguments

# Each extra's tests. With {pinned}, the clients have their usual versions, and only the gateways have the new ones.
FRAMEWORK = "{new} {bridges}/frameworks.py --python {new} --framework"
TESTS = {
    "gateway": [
        "{new} -m pytest --quiet python/tests/test_gateway_access.py",
        "{new} {bridges}/gateway_deploy.py --sdk present --only slow_clients,odd_requests,reuse,tls,drain",
        "{new} {bridges}/http_worker.py --sdk present --only responses",
        "{pinned} {bridges}/gateway_http.py",
        "{pinned} {bridges}/gateway_access.py",
        "{pinned} {bridges}/gateway_a2a.py --only two_replicas",
        "{pinned} {bridges}/gateway_mcp_tools.py --only revisions",
    ],
    "crewai": [f"{FRAMEWORK} crewai"],
    # Most other cases build their agents with later features of LangChain.
    "langchain": [
        f"{FRAMEWORK} langchain --only {cases}" for cases in ("manual,results,approvals,graphs", "tool_nodes")
    ],
    "openai-agents": [f"{FRAMEWORK} openai_agents"],
    "pydantic-ai": [f"{FRAMEWORK} pydantic_ai"],
}
# What those tests require besides the extra.
TEST_PACKAGES = {
    "gateway": ["pytest", "pytest-asyncio", "pytest-timeout", "pytest-xdist"],
    "langchain": ["langchain-openai"],
    "pydantic-ai": ["pydantic-ai-slim[openai]"],
}


def install(report, folder, extras, resolution):
    """Returns the Python of a new environment."""
    wanted = for_skills(requirements(*extras))
    versions = resolve(wanted, resolution)
    if versions is None:
        raise RuntimeError(f"the requirements conflict: {wanted}")
    pins = [f"{name}=={versions[name]}" for name in floors(wanted)]
    report.number(" ".join(pins))
    others = [package for extra in extras for package in TEST_PACKAGES.get(extra, [])]
    subprocess.run([UV, "venv", "--quiet", "--python", sys.executable, folder], check=True)
    subprocess.run([UV, "pip", "install", "--quiet", "--python", folder, *wanted, *pins, *others], check=True)
    return f"{folder}/bin/python"


def main():
    a = arguments(__doc__, extras="gateway", resolution="lowest-direct")
    report = Report("extra-versions")
    if not UV:
        return report.absent("uv is missing")
    extras = a.extras.split(",")
    with tempfile.TemporaryDirectory() as folder:
        python = install(report, folder, extras, a.resolution)
        places = {"new": python, "pinned": sys.executable, "bridges": "Tests/System/bridges"}
        variables = os.environ | {"GATEWAY_PYTHON": python, "PYTHONUNBUFFERED": "1"}
        for test in (test for extra in extras for test in TESTS[extra]):
            line = [word.format(**places) for word in test.split()]
            report.check(test, subprocess.run([*line, f"--bin={a.bin}"], cwd=ROOT, env=variables).returncode == 0)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
