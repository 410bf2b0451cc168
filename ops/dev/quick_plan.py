"""Decides which tests a set of changed files calls for. No input or output: ops/dev/quick does that."""

from dataclasses import dataclass, field
from pathlib import PurePosixPath

# The targets that a call from Python passes through.
CALL_PATH = {"AgentABI", "posthoused"}
# pytest's marker of the cases that use each main feature once, with a real node.
CROSS_SECTION = "quick"
# Tests of programs that no suite can import, by target.
PROGRAM_TESTS = {"posthoused": ["health"], "posthouse": ["health"], "agentanycastd": ["sidecar"]}
# Files outside the targets that a suite reads, by the start of their paths.
SUITE_INPUTS = {
    "AgentTests": ("docs/specification/vectors.json",),
    "HouseTests": ("README.md", "LICENSE", "docs/reference/"),
    "ProtoTests": (
        "Proto/schema/",
        "Proto/openapi/",
        "Proto/errors.json",
        "Proto/port.json",
        "Proto/protogen/",
        "VERSION",
        "Node/Console/page/",
        "ops/dev/gen_console.py",
        "ops/dev/regen",
        "ops/dev/gen_faults.py",
        "ops/dev/gen_openapi.py",
        "ops/dev/gen_port.py",
    ),
}
# The same for end-to-end tests.
TEST_INPUTS = {
    "ops": ("ops/config/", "ops/logrotate/", "ops/prometheus/", "ops/systemd/"),
    "nodejs-suite-short": ("nodejs/", "Tests/Suites/nodejs/"),
    "nodejs": ("include/", "examples/c/", "ops/dev/node", "ops/dev/library"),
    "procedure-marks": ("docs/operating/",),
    "readme": ("docs/operating/install.md",),
    "tutorials": (
        "docs/tutorials/first-call.md",
        "docs/tutorials/worker-crash.md",
        "Tests/System/harness/transcript.py",
    ),
}
# Files that only an agent on the WebAssembly module runs, and the tests whose short forms run such an agent.
MODULE_INPUTS = {
    "python-wasm-short": ("Agent/Module/", "Clib/CModule", "ops/dev/module", "python/posthouse/_backend/wasm/"),
    "nodejs-wasm-short": ("nodejs/src/module/",),
}
# The modules of python/posthouse that each file of python/tests is about. A folder stands for all modules in it.
PYTHON_TOPICS = {
    "test_adapter_outcomes.py": "integrations",
    "test_backend_host.py": "wasm",
    "test_backend_loading.py": "choice cache compiler host instance precompile",
    "test_call_access.py": "skill_secret",
    "test_call_options.py": "calls agent blocking",
    "test_call_reports.py": "log_events errors",
    "test_calls.py": "port trace",
    "test_catalogue.py": "listing request_check results search signature catalogue",
    "test_channel_adapters.py": "bridge_thread bridge envelope",
    "test_channels.py": "channel_table members message requests async_channel channel",
    "test_clients.py": "aio channels chat client skytale",
    "test_cursors.py": "handle",
    "test_delivery.py": "closing consumers inbox inbox_state long_poll outbox read_marks",
    "test_dispatch.py": "handler_errors listing worker",
    "test_files.py": "file",
    "test_gateway_access.py": "access _bearer",
    "test_gateway_results.py": "unread results user_agent",
    "test_input.py": "_arguments connection settings",
    "test_interruptions.py": "_backend",
    "test_job_agreement.py": "handle",
    "test_jobs.py": "handle",
    "test_malformed.py": "payload",
    "test_questions.py": "question questions call trace",
    "test_reopening.py": "notebook skill_server agent_base",
    "test_retries.py": "handler_errors call",
    "test_sessions.py": "methods pin session",
    "test_skill_tools.py": "integrations",
    "test_surface.py": "__init__ core _optional agent_base",
    "test_system.py": "_system",
    "test_testing_relay.py": "credential testing",
    "test_types.py": "scopes pydantic_adapter shape_builder shapes",
    "test_values.py": "aliases comparison core_schema json_values parts payload pydantic_adapter read_back unions",
    "test_worker_signals.py": "sigterm",
    "test_workers.py": "service skill_server threads worker health",
}


@dataclass(frozen=True)
class Target:
    name: str
    path: str
    # The modules that the target's own sources import.
    imports: frozenset[str]
    is_suite: bool


@dataclass
class Plan:
    # The changed targets. They are built, whether or not a test imports them.
    targets: set[str] = field(default_factory=set)
    suites: set[str] = field(default_factory=set)
    # Words for pytest's option -k: the names of files in python/tests, and CROSS_SECTION.
    python: set[str] = field(default_factory=set)
    end_to_end: set[str] = field(default_factory=set)
    # End-to-end tests that require the module to be built.
    on_module: set[str] = field(default_factory=set)
    # The rows of changed system tests. They run on the builds that they declare.
    changed_rows: set[str] = field(default_factory=set)
    # Changed files that none of these tests runs, documents aside.
    untested: list[str] = field(default_factory=list)


def importers(names: set[str], targets: list[Target]) -> set[str]:
    return {target.name for target in targets if target.imports & names}


def with_dependants(names: set[str], targets: list[Target]) -> set[str]:
    found = set(names)
    while more := importers(found, targets) - found:
        found |= more
    return found


def nearest_suites(names: set[str], targets: list[Target]) -> set[str]:
    """The suites that import these targets. If there is none, the suites that import their importers, and so on."""
    suites = {target.name for target in targets if target.is_suite}
    while names and not names & suites:
        names = importers(names, targets)
    return names & suites


def python_tests(file: str) -> set[str]:
    path = PurePosixPath(file)
    if file.startswith("python/tests/test_"):
        return {CROSS_SECTION, path.name}
    if file.startswith("python/posthouse/"):
        parts = path.with_suffix("").parts[2:]
        # The modules of a private folder have topics of their own.
        topics = set(parts if parts[0].startswith("_") else parts[:1])
        return {CROSS_SECTION} | {name for name, modules in PYTHON_TOPICS.items() if topics & set(modules.split())}
    if file.startswith(("python/tests/", "pyproject.toml", "Tests/System/harness/")):
        return {CROSS_SECTION}
    return set()


def plan_for_file(file: str, targets: list[Target], scripts: dict[str, str]) -> Plan:
    touched = {
        target.name
        for target in targets
        if file == "Package.swift" or (file.startswith(target.path + "/") and not file.endswith(".md"))
    }
    suites = nearest_suites(touched, targets)
    suites.update(name for name, inputs in SUITE_INPUTS.items() if file.startswith(inputs))

    python = python_tests(file)
    if with_dependants(touched, targets) & CALL_PATH:
        python.add(CROSS_SECTION)

    changed_rows = {name for name, script in scripts.items() if script == file}
    end_to_end = {name for name, inputs in TEST_INPUTS.items() if file.startswith(inputs)}
    end_to_end.update(test for name in touched for test in PROGRAM_TESTS.get(name, []))
    on_module = {name for name, inputs in MODULE_INPUTS.items() if file.startswith(inputs) and not file.endswith(".md")}
    return Plan(touched, suites, python, end_to_end, on_module, changed_rows)


def plan(changed: list[str], targets: list[Target], scripts: dict[str, str]) -> Plan:
    """`scripts`: the path of each end-to-end test, by its name."""
    whole = Plan()
    for file in changed:
        part = plan_for_file(file, targets, scripts)
        whole.targets |= part.targets
        whole.suites |= part.suites
        whole.python |= part.python
        whole.end_to_end |= part.end_to_end
        whole.on_module |= part.on_module
        whole.changed_rows |= part.changed_rows
        has_test = part.suites or part.python or part.end_to_end or part.on_module or part.changed_rows
        if not (has_test or file.endswith(".md")):
            whole.untested.append(file)
        if file.endswith(".swift"):
            # This suite checks the imports of every source file.
            whole.suites.add("HouseTests")
    return whole
