#!/usr/bin/env python3
"""The Node.js package and the C header, outside this checkout. Each part is a word of --parts:

tarball    npm installs the tarball of `make node` offline
bundled    the package is built in place, with the library as it is shipped; without either, it uses that of --bin
python     skills and a channel between Node.js, Python and C
header     posthouse.h has the shipped library's functions and methods
suite      the files that Tests/Suites/nodejs/all.mjs lists, or --files, each at a relay of its own
websocket  the same files, or --websocket-files, over WebSocket, at relays whose listed gRPC ports are closed
issuer     those for signing in with an issuer's token
jemalloc   the suite with that allocator preloaded
examples   tsc --strict accepts examples/nodejs and the manual's code; the examples run twice

With `--backend wasm` the package uses its module.
`--runtime` names the program that runs the suite: node, deno or bun."""

# /// rows
# [defaults]
# reads = ["Tests/Suites/nodejs"]
# pages = true
# [nodejs]
# shows = "Node.js, Python and C call each other"
# args = "--parts bundled,python,header"
# tier = "ci"
# needs = ["module"]
# seconds = 180
# [nodejs-suite]
# shows = "the package's suite, over both carriers"
# args = "--parts suite,websocket,issuer"
# seconds = 900
# [nodejs-suite-short]
# shows = "a short form of nodejs-suite"
# args = "--parts suite,websocket,issuer --websocket-files calls.mjs"
# tier = "test"
# build = "unoptimised"
# cores = 1
# seconds = 600
# [nodejs-wasm]
# shows = "the package's suite on the module"
# args = "--parts suite,issuer,python,examples --backend wasm"
# needs = ["module"]
# seconds = 900
# [nodejs-wasm-short]
# shows = "a short form of nodejs-wasm"
# args = "--parts suite --backend wasm --files backends.mjs,module.mjs,calls.mjs,channels.mjs"
# tier = "ci"
# needs = ["module"]
# seconds = 600
# [nodejs-many]
# shows = "one agent in Node.js serves 5,000 skills"
# args = "--parts suite --files reach.mjs --skills 5000"
# cores = 1.5
# seconds = 480
# [nodejs-tarball]
# shows = "the Node.js package from its tarball: its suite, examples, jemalloc"
# needs = ["module"]
# seconds = 900
# ///

import argparse
import concurrent.futures
import functools
import json
import logging
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

from harness.backend import backend_variables, is_module, use_backend
from harness.issuer import AUDIENCE, Issuer
from harness.node import ROOT, Report, arguments
from harness.node_install import install
from harness.package import SOON, call_for, raised
from harness.proxy import reserved_address
from harness.secure_node import SecureNode

# The suite mostly waits.
FILES_AT_A_TIME = 4
RUNTIME_OPTIONS = {"node": ["--test-reporter=tap"], "deno": ["run", "--allow-all"], "bun": ["--no-install"]}
# These parts concern the native library alone.
NATIVE_PARTS = ("header", "jemalloc")
EXAMPLES = {
    "skill": "the tourist hears: guten\nthe tourist hears: Morgen\nthe tourist gets: call_failed\n",
    "channel": "bob reads: Hello Bob from alice\nbob reads: Goodbye from alice\n",
}


class Project:
    """A user's folder that has the package, with a relay and a home of its own."""

    def __init__(self, report: Report, folder: pathlib.Path, node: SecureNode, a: argparse.Namespace) -> None:
        self.runtime = [a.runtime, *RUNTIME_OPTIONS[pathlib.Path(a.runtime).name]]
        self.report, self.folder, self.node = report, folder, node
        self.library = folder.parent / "node_modules/posthouse/lib"
        self.url, self.key = f"http://{node.http}", node.create_tenant("acme")
        self.variables = {
            "PATH": os.environ["PATH"],
            "HOME": str(folder),
            "POSTHOUSE_URL": self.url,
            "POSTHOUSE_API_KEY": self.key,
            "TEST_IS_BUNDLED": "" if (self.library / "libposthouse_agent.so").is_symlink() else "1",
            "TEST_RELAY_PID": str(node.pid),
            "TEST_POSTHOUSE": str(node.programs / "posthouse"),
            "TEST_ADMIN_SOCKET": node.admin,
            "TEST_TLS_URL": node.tls_url,
            "TEST_TLS_RELAY": node.tls_url if is_module() else node.tls_relay,
            "TEST_SKILLS": str(a.skills),
            "TEST_AUTHORITY": node.authority,
            "NO_COLOR": "1",
            "DENO_NO_UPDATE_CHECK": "1",
            "DO_NOT_TRACK": "1",
            # Without it, a library that does not load would go unnoticed.
            "POSTHOUSE_BACKEND": "native",
            **backend_variables(),
        }

    def run(self, what: str, *words: object, prints: str | None = None) -> str:
        """Checks that the command succeeds, and returns its output."""
        done = subprocess.run(
            list(map(str, words)), cwd=self.folder, env=self.variables, capture_output=True, text=True, timeout=400
        )
        good = done.returncode == 0 and prints in (None, done.stdout)
        said = f"exit {done.returncode}: {done.stdout[-1500:]} {done.stderr[-1500:]}"
        self.report.check(what, good, "" if good else said)
        return done.stdout


def test_python(p: Project) -> None:
    os.environ["POSTHOUSE_AGENT_LIBRARY"] = str(p.node.programs / "libposthouse_agent.so")
    sys.path.insert(0, str(ROOT / "python"))
    import posthouse

    # Some handlers are meant to fail.
    logging.disable()
    with posthouse.BlockingAgent("python", p.url, p.key, data_dir=p.folder / "python") as agent:
        agent.skill("python-echo")(lambda call: call.input)
        agent.skill("python-words")(lambda call: iter([call.caller.name, *call.input.split()]))

        @agent.skill("python-error")
        def refuse(call: posthouse.Call) -> None:
            raise posthouse.HandlerError("refused", data=call.input)

        @agent.skill("python-ask")
        def ask(call: posthouse.Call) -> object:
            if call.answer is None:
                raise posthouse.Ask(call.input, schema={"type": "array"})
            return [call.input, *call.answer]

        agent.start()
        channel = agent.create_channel("acme/team/both")
        invitation = channel.invite_verified()
        words = ["node", "peer.mjs", channel.name, invitation.token, invitation.secret]
        peer = subprocess.Popen(words, cwd=p.folder, env=p.variables, stdout=subprocess.PIPE)
        try:
            if not p.report.check("Python reads a message of Node.js", channel.receive(SOON) == b"ready"):
                return
            for value in ("grüße 🙂", os.urandom(2_500_000), {"a": [1, 2.5, None, True]}, None):
                what = f"Python calls Node.js, which calls Python: {type(value).__name__}"
                p.report.check(what, agent.call("forward", value) == value)
            parts = list(agent.stream("forward-parts", "one two"))
            p.report.check("a stream crosses both ways", parts == ["javascript", "one", "two"], parts)
            error = raised(agent.call, "forward-parts", 5)
            p.report.check("so does an error", isinstance(error, posthouse.CallError) and "'split'" in str(error))
            error = raised(agent.call, "forward-error", {"field": [1]})
            found = (error.type, error.data)
            expected = ("Forwarded", ["HandlerError", {"field": [1]}])
            p.report.check("with its type and its data", found == expected, found)
            photo, note = posthouse.File(os.urandom(300_000), "café.png"), posthouse.File(b"a", "note.txt")
            result = agent.call("forward-question", photo, on_question=lambda question: note)
            p.report.check("they ask each other, and exchange files", result == [photo, "café.png", note])
            user = "Zoë (a/b#1)%~"
            found = [call_for(name, agent, "whose") for name in ("", user)]
            expected = [[None, "acme"], [user, "acme:Zo%C3%AB%20%28a%2Fb%231%29%25~"]]
            p.report.check("a user has the same id in Node.js", found == expected, found)
            call_from_c(p)
            channel.send(b"goodbye")
            said = peer.communicate(timeout=SOON)[0]
            p.report.check("Node.js reads a message of Python, and exits", (said, peer.returncode) == (b"goodbye\n", 0))
        finally:
            peer.kill()
            peer.wait()


def call_from_c(p: Project) -> None:
    flags = ["-Wall", "-Wextra", "-Werror", f"-I{p.library}", f"-L{p.library}", f"-Wl,-rpath,{p.library}"]
    p.run("examples/c builds", "gcc", ROOT / "examples/c/call.c", *flags, "-lposthouse_agent", "-o", "call")
    words = ["./call", f"http://{p.node.grpc}", p.url, "acme/forward-parts", "from C"]
    p.run("C calls Node.js", *words, prints="javascript\nfrom\nC\n")


def test_header(p: Project) -> None:
    file = p.library / "posthouse.h"
    header = file.read_text()
    p.run("the header is C99", "gcc", "-std=c99", "-pedantic-errors", "-fsyntax-only", file)
    p.run("and C++", "g++", "-pedantic-errors", "-fsyntax-only", file)
    exported = subprocess.check_output(["nm", "-Dj", "--defined-only", p.library / "libposthouse_agent.so"], text=True)
    differ = set(exported.split()) ^ set(re.findall(r"^\w+ (posthouse_\w+)\(", header, re.M))
    p.report.check("it declares the library's functions", not differ, " ".join(differ))
    paths = [*ROOT.glob("Agent/AgentABI/*.swift"), *ROOT.glob("Agent/PortWire/Methods/*.swift")]
    source = "".join(path.read_text() for path in paths)
    methods = set(re.findall(r"\w+", " ".join(re.findall(r'case ("[\w\s",]+):', source))))
    differ = methods ^ set(re.findall(r"^/// {5}(?!method)(\w+)", header, re.M))
    p.report.check("it lists the library's methods", methods and not differ, " ".join(differ))
    missing = set(re.findall(r'fields\.\w+\("(\w+)"\)', source)) - set(re.findall(r"\w+", header))
    p.report.check("and their fields", not missing, " ".join(missing))


def test_suite(p: Project, entry: str = "all.mjs", suffix: str = "") -> None:
    said = p.run(f"{entry} ends by itself{suffix}", *p.runtime, entry)
    results = re.findall(r"^(ok|not ok) \d+ - (.*)\n((?: .*\n)*)", said, re.M)
    for verdict, title, detail in results:
        if " # SKIP " in title:
            p.report.skip_part(title.replace(" # SKIP ", ": "))
            continue
        p.report.check(title + suffix, verdict == "ok", "" if verdict == "ok" else detail[:1500])
    files = [entry, *re.findall(r'^import "(.*)"', (p.folder / entry).read_text(), re.M)]
    written = sum(len(re.findall(r"^test\(", (p.folder / file).read_text(), re.M)) for file in files)
    p.report.check("every test has run", len(results) == written > 0, f"{len(results)} of {written}")


def test_websocket(p: Project, entry: str) -> None:
    p.variables |= {"POSTHOUSE_CARRIER": "websocket", "TEST_TLS_RELAY": p.node.tls_url}
    test_suite(p, entry, " (WebSocket)")


def test_issuer(p: Project) -> None:
    with Issuer() as issuer:
        (p.folder / "keys").write_text(json.dumps(issuer.jwks()))
        (p.folder / "token").write_text(issuer.token())
        rule = ["--audience", AUDIENCE, "--claim", "team=red", "--jwks", str(p.folder / "keys")]
        p.node.posthouse("issuer", "add", "acme", issuer.url, *rule)
        test_suite(p, "issuer.mjs")


def test_jemalloc(p: Project) -> None:
    p.variables["LD_PRELOAD"] = "libjemalloc.so.2"
    p.run("jemalloc is installed (ops/dev/setup build)", "grep", "-q", "jemalloc", "/proc/self/maps")
    test_suite(p)


def test_examples(p: Project) -> None:
    shutil.copytree(ROOT / "examples/nodejs", p.folder, dirs_exist_ok=True)
    p.report.check("every example is run here", {path.stem for path in p.folder.glob("*.mts")} == set(EXAMPLES))
    for page in (ROOT / "docs/agents/nodejs.md", ROOT / "nodejs/README.md"):
        (p.folder / f"{page.stem}.mts").write_text("".join(re.findall(r"```ts\n(.*?)```", page.read_text(), re.S)))
    wrong = 'import { Agent } from "posthouse";\n// @ts-expect-error\nAgent.open("a", { apikey: "k" });\n'
    (p.folder / "wrong.cts").write_text(wrong)
    options = ["--strict", "--target", "es2022", "--module", "node16"]
    sources = [*p.folder.glob("*.[cm]ts"), p.folder / "snippets/features.mts"]
    p.run("tsc --strict accepts the examples, and no wrong option", "tsc", *options, *sources)
    for name, lines in [*EXAMPLES.items()] * 2:
        p.run(f"examples/nodejs/{name}.mts", "node", f"{name}.mjs", prints=lines)
    p.run("the package's README", "node", "README.mjs", prints="HELLO\n")


PARTS = {
    "python": test_python,
    "header": test_header,
    "suite": test_suite,
    "websocket": test_websocket,
    "issuer": test_issuer,
    "jemalloc": test_jemalloc,
    "examples": test_examples,
}


def main() -> int:
    known = ["tarball", "bundled", *PARTS]
    files = re.findall(r'^import "./(.*)"', (ROOT / "Tests/Suites/nodejs/all.mjs").read_text(), re.M)
    options = {"websocket_files": "", "skills": 300, "backend": None, "runtime": "node"}
    a = arguments(__doc__, parts=",".join(known), files="", **options)
    use_backend(a.backend)
    if is_module():
        files += ["module.mjs", "module_memory.mjs"] + ["deno.mjs"] * a.runtime.endswith("deno")
    a.files = a.files or ",".join(files)
    chosen = a.parts.split(",")
    if unknown := set(chosen) - set(known):
        sys.exit(f"no such part: {', '.join(sorted(unknown))}; there are {', '.join(known)}")
    report = Report("Node.js")

    def run(part: str, *entry: str) -> None:
        folder = shutil.copytree(ROOT / "Tests/Suites/nodejs", pathlib.Path(home, "-".join([part, *entry])))
        node = SecureNode(a, folder)
        with reserved_address() as closed:
            if part == "websocket":
                node.extra += [f"--set=public.{listener}={closed}" for listener in ("grpc", "grpc_tls", "quic")]
            with node:
                PARTS[part](Project(report, folder, node, a), *entry)

    entries = {"suite": a.files, "websocket": a.websocket_files or a.files}
    with tempfile.TemporaryDirectory(prefix="posthouse-nodejs-") as home:
        install(report, a, pathlib.Path(home), chosen)
        for part in [part for part in PARTS if part in chosen]:
            if is_module() and part in NATIVE_PARTS:
                report.skip_part(f"the part {part}, which requires the native library")
            elif part in entries:
                with concurrent.futures.ThreadPoolExecutor(FILES_AT_A_TIME) as pool:
                    list(pool.map(functools.partial(run, part), entries[part].split(",")))
            else:
                run(part)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
