"""Decides which tests a set of changed files calls for. No input or output: ops/dev/quick does that."""

from dataclasses import dataclass

# End-to-end tests of the Python package, which has no Swift suite.
PYTHON_TESTS = ["python", "python-calls"]
# The target that the Python package loads.
AGENT_LIBRARY = "AgentABI"
# Tests of programs that no suite can import, by target.
PROGRAM_TESTS = {"posthoused": ["health"], "posthouse": ["health"], "agentanycastd": ["sidecar"]}
# Files outside the targets that a suite reads, by the start of their paths.
SUITE_INPUTS = {
    "HouseTests": ("README.md", "LICENSE", "docs/reference/"),
    "ProtoTests": (
        "Proto/schema/",
        "Proto/openapi/",
        "Proto/errors.json",
        "Proto/port.json",
        "Proto/protogen/",
        "VERSION",
        "ops/dev/regen",
        "ops/dev/gen_faults.py",
        "ops/dev/gen_openapi.py",
        "ops/dev/gen_port.py",
    ),
}
# The same for end-to-end tests.
TEST_INPUTS = {
    "ops": ("ops/config/", "ops/prometheus/", "ops/systemd/"),
    "nodejs": ("nodejs/", "include/", "examples/c/", "ops/dev/node", "ops/dev/library"),
    "readme": ("docs/operating/install.md",),
    "tutorials": ("docs/tutorials/first-call.md", "docs/tutorials/worker-crash.md", "Tests/interop/kit/transcript.py"),
    **dict.fromkeys(PYTHON_TESTS, ("python/posthouse/", "Tests/interop/kit/")),
}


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
    # Changed files that none of these tests runs, documents aside.
    untested: list[str]


def with_dependants(names: set[str], targets: list[Target]) -> set[str]:
    found = set(names)
    while more := {target.name for target in targets if target.needs & found} - found:
        found |= more
    return found


def tests_of(file: str, targets: list[Target], scripts: dict[str, str]) -> tuple[set[str], set[str]]:
    """The suites and the end-to-end tests that one file calls for."""
    touched = {
        target.name
        for target in targets
        if file == "Package.swift" or (file.startswith(target.path + "/") and not file.endswith(".md"))
    }
    reached = with_dependants(touched, targets)
    suites = {target.name for target in targets if target.is_suite and target.name in reached}
    suites.update(name for name, inputs in SUITE_INPUTS.items() if file.startswith(inputs))

    end_to_end = {name for name, script in scripts.items() if script == file}
    end_to_end.update(name for name, inputs in TEST_INPUTS.items() if file.startswith(inputs))
    end_to_end.update(test for name in touched for test in PROGRAM_TESTS.get(name, []))
    if AGENT_LIBRARY in reached:
        end_to_end.update(PYTHON_TESTS)
    return suites, end_to_end


def plan(changed: list[str], targets: list[Target], scripts: dict[str, str]) -> Plan:
    """`scripts`: the path of each end-to-end test, by its name."""
    suites: set[str] = set()
    end_to_end: set[str] = set()
    untested = []
    for file in changed:
        its_suites, its_tests = tests_of(file, targets, scripts)
        suites |= its_suites
        end_to_end |= its_tests
        if not its_suites and not its_tests and not file.endswith(".md"):
            untested.append(file)
        if file.endswith((".swift", ".c", ".cpp", ".h")):
            # It reads the imports of every source file, and its build compiles every target.
            suites.add("HouseTests")
    return Plan(sorted(suites), sorted(end_to_end), untested)
