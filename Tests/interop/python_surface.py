#!/usr/bin/env python3
"""`Agent` is the core of the Python package: its names, docstrings and errors, its variables, and greenlets."""

import ast
import importlib
import inspect
import json
import os
import pathlib
import pydoc
import re
import subprocess
import sys
import traceback
import types
from unittest import mock

from kit.package import SOON, code_of, raised, run_cases, use_package

ARGUMENTS = use_package(__doc__)

import posthouse  # noqa: E402
from kit.serving import echo, refusing_url, serving  # noqa: E402
from posthouse import Agent, BlockingAgent, SkytaleClient  # noqa: E402

LAYERS = {"SkytaleChannelManager", "SkytaleClient", "Offer"}
OTHER_MODULES = ["aio", "skytale", "bridge", "testing", "integrations.slim", "integrations.anycast"]


def lines_with_the_old_name(text):
    return [line for line in text.splitlines() if "skytale" in line.lower()]


def documented_names(case):
    classes = [getattr(posthouse, name) for name in posthouse.__all__ if name not in LAYERS]
    text = "".join(pydoc.render_doc(one, renderer=pydoc.plaintext) for one in [*classes, posthouse.aio.Channel])
    case.check("help() has the methods of Agent", "join_channel(self" in text)
    case.same("and never says Skytale", lines_with_the_old_name(text), [])
    case.check("the base class has both names", posthouse.SkytaleError is posthouse.PosthouseError)


def imports(case):
    """Only the modules that the agents import can appear in their tracebacks."""
    package = pathlib.Path(posthouse.__file__).parent
    reached = set()
    waiting = {"agent", "blocking"}
    while waiting and not lines_with_the_old_name(" ".join(waiting)):
        reached.add(module := waiting.pop())
        for node in ast.walk(ast.parse((package / f"{module}.py").read_text())):
            if isinstance(node, ast.ImportFrom) and node.level:
                waiting |= ({node.module} if node.module else {one.name for one in node.names}) - reached
    case.check("the core imports none of its layers", not waiting and "_core" in reached, waiting)


def error_texts(case):
    def use(name, action, **changes):
        with BlockingAgent(**{**case.relay.settings(f"texts-{name}"), **changes}) as agent:
            action(agent)

    def create(agent):
        agent.create_channel(case.room, 3)

    def fail_in_handler(agent):
        agent.skill("texts")(lambda call: 1 / 0)
        agent.start()
        agent.call("texts", timeout=SOON)

    def call_when_closed(agent):
        agent.close()
        agent.call("texts")

    errors = {
        "a wrong key": raised(use, "a", create, api_key="sk_live_" + "0" * 32),
        "no key": raised(use, "a", create, api_key=None),
        "a key of the wrong type": raised(use, "a", create, api_key=5),
        "a URL of the wrong type": raised(use, "a", create, url=5),
        "the gRPC port as the URL": raised(use, "a", create, url=case.relay.endpoint, relay=case.relay.endpoint),
        "no relay": raised(use, "a", lambda agent: agent.call("acme/texts", timeout=0.2), relay=refusing_url(case)),
        "another agent's directory": raised(use, "b", create, data_dir=case.relay.settings("texts-a")["data_dir"]),
        "a wrong channel name": raised(use, "a", lambda agent: agent.create_channel("x")),
        "an unknown channel": raised(use, "a", lambda agent: agent.open_channel("acme/no/such")),
        "bytes as an invitation": raised(use, "a", lambda agent: agent.join_channel(case.room, b"welcome")),
        "a handler's error": raised(use, "a", fail_in_handler),
        "a closed agent": raised(use, "a", call_when_closed),
    }
    for what, error in errors.items():
        text = "".join(traceback.format_exception(error)) + getattr(error, "remedy", "")
        case.check(f"{what} raises, without the word Skytale", error and not lines_with_the_old_name(text), text[-600:])


def public_functions():
    for module in [posthouse, *(importlib.import_module(f"posthouse.{name}") for name in OTHER_MODULES)]:
        for name, thing in vars(module).items():
            if name not in getattr(module, "__all__", ()) and getattr(thing, "__module__", "") != module.__name__:
                continue
            for label, one in inspect.getmembers(thing) if inspect.isclass(thing) else [(name, thing)]:
                if inspect.isfunction(one) and label[0] != "_" and one.__module__.startswith("posthouse"):
                    yield one


def docstrings(case):
    missing = []
    functions = set(public_functions()) - {posthouse.ConnectionState.of}
    for function in [*functions, Agent.__init__, SkytaleClient.__init__]:
        signature = inspect.signature(function)
        wanted = [rf"^    {name}: " for name in signature.parameters if name != "self"]
        wanted.append(r"\w" if signature.return_annotation == "None" else "^(Returns|Yields):")
        text = inspect.getdoc(function) or ""
        missing += [(function.__qualname__, one) for one in wanted if not re.search(one, text, re.MULTILINE)]
    case.check("public functions document their arguments and results", len(functions) > 100 and not missing, missing)


def variables(case):
    relay = case.relay
    nowhere = refusing_url(case)
    home = pathlib.Path(relay.directory, "variables")
    new = {"POSTHOUSE_URL": relay.api_url, "POSTHOUSE_API_KEY": relay.api_key}
    old = {"SKYTALE_API_URL": relay.api_url, "SKYTALE_RELAY": relay.endpoint, "SKYTALE_API_KEY": relay.api_key}
    case.enter_context(mock.patch.dict(os.environ, XDG_STATE_HOME=str(home)))

    def client(name):
        return SkytaleClient(identity=name)

    def fingerprint(make, environment, name="alice"):
        with mock.patch.dict(os.environ, environment), make(name) as agent:
            agent.create_channel(f"{case.room}-{name}-{make.__name__}", SOON)
            return agent.fingerprint

    first = fingerprint(BlockingAgent, new)
    ways = {
        "Agent reads the older variables": (BlockingAgent, old),
        "SkytaleClient reads Posthouse's": (client, new),
        "Agent prefers Posthouse's": (BlockingAgent, new | dict.fromkeys(old, nowhere)),
        "SkytaleClient prefers the older ones": (client, old | dict.fromkeys(new, nowhere)),
        "a variable that 0.2.0 ignored moves no agent": (client, new | {"POSTHOUSE_DATA_DIR": str(home / "other")}),
    }
    for what, (make, environment) in ways.items():
        case.same(what, fingerprint(make, environment), first)
    fingerprint(client, new | {"POSTHOUSE_DATA_DIR": str(home / "bob")}, "bob")
    case.check("but it places a new one", (home / "bob/agent.db").exists())
    for name in ("REGISTRATION", "NEAREST", "AGENT_QUIC"):
        code = code_of(fingerprint, BlockingAgent, new | {f"POSTHOUSE_{name}": "perhaps"})
        case.check(f"a wrong POSTHOUSE_{name} is refused", code in ("ValueError", "bad_request"), code)
    for make, environment in ((BlockingAgent, old), (client, new | {"POSTHOUSE_RELAY": relay.endpoint})):
        with mock.patch.dict(os.environ, environment), make("alice") as agent:
            case.same("beside a variable for the relay, the URL names the registry", agent.discover("x"), [])
    elsewhere = new | {"POSTHOUSE_RELAY": nowhere, "POSTHOUSE_REGISTRY": nowhere, "POSTHOUSE_NEAREST": "False"}
    with mock.patch.dict(os.environ, elsewhere), BlockingAgent("alice") as agent:
        for error in (raised(agent.call, "acme/x", timeout=1), raised(agent.discover, "x", timeout=1)):
            case.check("a variable replaces the listed port", nowhere.removeprefix("http://") in str(error), error)
    line = [sys.executable, "-m", "posthouse.chat", case.room]
    environment = os.environ | new | {"POSTHOUSE_IDENTITY": "carol"}
    chat = subprocess.run(line, env=environment, input="", capture_output=True, text=True, timeout=60)
    has_name = (home / "posthouse/agents" / b"carol".hex()).is_dir()
    case.check("the chat signs in with Posthouse's variables", "skt_inv_" in chat.stdout and has_name, chat)


def greenlets(case):
    patched = types.SimpleNamespace(is_module_patched=lambda name: name == "threading")
    with mock.patch.dict(sys.modules, {"gevent.monkey": patched}):
        errors = [raised(BlockingAgent, **case.relay.settings("green")), raised(case.client, "green")]
    case.check("an agent says why it cannot run under gevent", all("gevent" in str(one) for one in errors), errors)


# A thread's import of the module argv[1] pauses once it has defined argv[2]. The main thread then makes a call.
HALF_IMPORTED = """
import importlib, json, sys, threading, time
from posthouse import BlockingAgent

name, paused = sys.argv[1], threading.Event()
assert name not in sys.modules

def pause(frame, event, argument):
    if frame.f_globals.get("__name__") != name or frame.f_code.co_name != "<module>":
        return None
    if sys.argv[2] in frame.f_globals and not paused.is_set():
        paused.set()
        time.sleep(1)
    return pause

def load():
    sys.settrace(pause)
    importlib.import_module(name)

if parent := name.rpartition(".")[0]:
    importlib.import_module(parent)
threading.Thread(target=load).start()
assert paused.wait(30)
with BlockingAgent(**json.loads(sys.argv[3])) as agent:
    print(agent.call(sys.argv[4], "answered"))
"""


def concurrent_imports(case):
    serving(case, echo)
    for module, defined in [
        ("opentelemetry.trace", "get_current_span"),
        ("opentelemetry.trace.propagation.tracecontext", "__name__"),
        ("multiprocessing", "__name__"),
    ]:
        settings = json.dumps(case.relay.settings("importer"), default=str)
        words = [sys.executable, "-c", HALF_IMPORTED, module, defined, settings, case.name]
        done = subprocess.run(words, capture_output=True, text=True, timeout=60)
        case.check(f"a call works while a thread imports {module}", done.stdout == "answered\n", done.stderr[-300:])


if __name__ == "__main__":
    cases = [documented_names, imports, error_texts, docstrings, variables, greenlets, concurrent_imports]
    sys.exit(run_cases("python-surface", ARGUMENTS, cases))
