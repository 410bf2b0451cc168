"""Decides which tests a set of changed files calls for. No input or output: ops/dev/quick does that."""

from dataclasses import dataclass

# End-to-end tests of the Python package, which has no Swift suite.
PYTHON_TESTS = ["python", "python-calls"]
# The target that the Python package loads.
AGENT_LIBRARY = "AgentABI"
# Tests of programs that no suite can import, by target.
PROGRAM_TESTS = {"posthoused": ["health"], "posthouse": ["health"], "agentanycastd": ["sidecar"]}
# Inputs of generated code; ProtoTests compares the two.
GENERATOR_INPUTS = (
    "Proto/schema/",
    "Proto/openapi/",
    "Proto/errors.json",
    "Proto/protogen/",
    "VERSION",
    "ops/dev/regen",
)


@dataclass(frozen=True)
class Target:
    name: str
    path: str
    needs: frozenset[str]
    is_suite: bool


@dataclass(frozen=True)
class Plan:
    suites: list[str]
    end_to_end: list[str]


def with_dependants(names: set[str], targets: list[Target]) -> set[str]:
    found = set(names)
    while more := {target.name for target in targets if target.needs & found} - found:
        found |= more
    return found


def plan(changed: list[str], targets: list[Target], scripts: dict[str, str]) -> Plan:
    """`scripts`: the path of each end-to-end test, by its name."""
    code = [file for file in changed if not file.endswith(".md")]
    touched = {target.name for target in targets if any(file.startswith(target.path + "/") for file in code)}
    if "Package.swift" in code:
        touched = {target.name for target in targets}
    reached = with_dependants(touched, targets)

    suites = {target.name for target in targets if target.is_suite and target.name in reached}
    if touched:
        # It reads the imports of every source file.
        suites.add("HouseTests")
    if any(file.startswith(GENERATOR_INPUTS) for file in code):
        suites.add("ProtoTests")

    end_to_end = {name for name, script in scripts.items() if script in code}
    end_to_end.update(test for name in touched for test in PROGRAM_TESTS.get(name, []))
    if AGENT_LIBRARY in reached or any(file.startswith(("python/", "Tests/interop/kit/")) for file in code):
        end_to_end.update(PYTHON_TESTS)
    return Plan(sorted(suites), sorted(end_to_end))
