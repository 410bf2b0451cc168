#!/usr/bin/env python3
"""The agent's side as others install it, outside this checkout. Each part is a word of --parts:

wheel    its size, its manylinux tag, its bundled libraries; every numbered example of examples/ runs with it
readme   the README's three commands, word by word, in under a minute; the example on its first screen
swift    a package beside ones with well-known target names depends on this repository by its git URL; with
         --counts proof it is built, and its agents talk
git      pip install git+URL: what it says without Swift; with --counts proof it builds
debian   the wheel in a Debian 12 that has Python and nothing of Swift (--counts proof; root, debootstrap)
debian13 the same in a Debian 13
conda    the wheel under conda-forge's Python (--counts proof; micromamba)

The wheel has at most 16 MB, passes auditwheel and requires no Swift."""

# /// rows
# [outside]
# shows = "wheel, git URLs, a Swift package, every example: elsewhere"
# programs = ["example07"]
# needs = ["network"]
# pages = true
# seconds = 900
# full = 5400
# ///

import argparse
import functools
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import time
import zipfile
from typing import Any

from harness.node import ROOT, Node, Report, arguments
from harness.secure_node import SecureNode

WHEEL_BYTES = 16_000_000
PLATFORM = rf"manylinux_2_\d+_{os.uname().machine}"

# Arguments: the relay, the token API, the CA. With it, the wheel's OpenSSL and SQLite work beside Python's.
OVER_QUIC = """
import sqlite3, ssl, sys, time, posthouse
with posthouse.SkytaleClient(sys.argv[1], identity="far", api_url=sys.argv[2], authority=sys.argv[3]) as agent:
    channel = agent.create_channel("acme/team/far")
    while not agent.current_relay().startswith("quic://"):
        time.sleep(0.05)
    channel.send(b"over QUIC")
"""
# Prints the file that has libcurl's nghttp2, in a process that has loaded the agent library first.
LATER_CURL = """
import ctypes, posthouse
posthouse.SkytaleClient(identity="early").close()
info = (ctypes.c_char_p * 4)()
ctypes.CDLL(None).dladdr(ctypes.CDLL("libcurl.so.4").nghttp2_version, info)
print(info[0].decode())
"""

MANIFEST = """// swift-tools-version: 6.0
import PackageDescription
let package = Package(name: "{name}", {rest})
"""

# Lines that each example prints.
EXAMPLES = {
    "00_call_a_skill.py": ["the tourist hears: guten Morgen"],
    "01_without_asyncio.py": ["words: 5"],
    "02_retries.py": ["failed: UnknownProductError {'products': ['lamp']}"],
    "03_long_job.py": ["state: succeeded"],
    "04_two_workers.py": ["version 2 printed a poster in attempt 2"],
    "05_channel.py": ["after a restart: b'Collect parcel 2'"],
    "06_members.py": ["the guest gets an error"],
    "07_swift": ["bob reads: Hello Bob from alice"],
    "08_search.py": ["answer: Rain"],
    "09_typed_skill.py": ["total: 750"],
    "compatibility/skytale_two_agents.py": ["bob reads: ['Hello Bob']"],
    "compatibility/skytale_restart.py": ["bob is back and reads: ['While you were away']"],
    "compatibility/skytale_members.py": [
        "members: ['alice', 'bob', 'carol']",
        "bob reads: b'for bob'",
        "carol: MLS engine error",
    ],
    "compatibility/skytale_asyncio.py": ["one -> ONE", "three -> THREE"],
    "compatibility/skytale_mcp_tools.py": ["skytale_send", "alice reads: ['Hello from a model']"],
    "compatibility/slim_beside.py": ["alice reads: ['21 degrees']"],
    "compatibility/skytale_by_skill.py": ["'Good morning' is 'guten Morgen' in German"],
}

# Targets of packages that many depend on: SwiftPM takes each name once in a graph.
WELL_KNOWN = {
    "swift-crypto": ["Crypto", "CryptoBoringWrapper", "CCryptoBoringSSL", "_CryptoExtras"],
    "swift-nio": ["NIO", "NIOCore", "NIOPosix", "NIOTLS", "NIOHTTP1", "CNIOLinux", "NIOWebSocket"],
    "swift-nio-ssl": ["NIOSSL", "CNIOBoringSSL"],
    "swift-nio-http2": ["NIOHTTP2", "NIOHPACK"],
    "swift-log": ["Logging"],
    "swift-metrics": ["Metrics", "CoreMetrics"],
    "swift-collections": ["Collections", "DequeModule", "OrderedCollections", "HeapModule", "BitCollections"],
    "swift-protobuf": ["SwiftProtobuf", "SwiftProtobufPluginLibrary"],
    "grpc-swift": ["GRPC", "GRPCCore", "GRPCCodeGen", "GRPCInProcessTransport", "CGRPCZlib"],
    "vapor": ["Vapor", "CVaporBcrypt", "CVaporURLParser", "Development"],
    "jwt-kit": ["JWTKit"],
    "swift-system": ["SystemPackage", "CSystem"],
    "mcp-swift-sdk": ["MCP"],
}
# Its target has a room's name, and gets an alias, as Agent/README.md says.
SHARED = {"other": ["Base"]}


def run(words: list[object], seconds: float = 300, **options: Any) -> subprocess.CompletedProcess[str]:  # noqa: ANN401
    """The command with its errors in its output."""
    options = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True, "timeout": seconds, **options}
    return subprocess.run([str(word) for word in words], **options)


def end(done: subprocess.CompletedProcess[str]) -> str:
    return "" if done.returncode == 0 else f"exit {done.returncode}: {done.stdout[-1200:]}"


def judge(report: Report, what: str, good: object, said: str) -> None:
    """Shows what a command said only when it is not as it should be."""
    report.check(what, good, "" if good else said[-1200:])


def must(words: list[object], seconds: float = 300, **options: Any) -> str:  # noqa: ANN401
    done = run(words, seconds, **options)
    if done.returncode != 0:
        raise RuntimeError(f"{words[0]}: {end(done)}")
    return done.stdout


def agent_environment(node: Node, home: pathlib.Path) -> dict[str, str]:
    """An agent's, with nothing of this checkout in it."""
    return {
        "PATH": os.environ["PATH"],
        "HOME": str(home),
        "SKYTALE_RELAY": f"http://{node.grpc}",
        "SKYTALE_API_URL": f"http://{node.http}",
        **({"SKYTALE_REGISTRY": f"http://{node.registry}"} if node.registry else {}),
        "SKYTALE_API_KEY": node.create_tenant("acme"),
    }


def example(report: Report, name: str, words: list[object], seconds: float, **options: Any) -> None:  # noqa: ANN401
    done = run(words, seconds, **options)
    good = done.returncode == 0 and all(line in done.stdout for line in EXAMPLES[name])
    judge(report, f"examples/{name}", good, f"exit {done.returncode}: {done.stdout}")


def repository(home: pathlib.Path) -> pathlib.Path:
    """What is committed here as a repository with a branch main, as a server would have it."""
    bare = home / "posthouse"
    must(["git", "clone", "--quiet", "--bare", ROOT, bare])
    commit = must(["git", "-C", ROOT, "rev-parse", "HEAD"]).strip()
    must(["git", "-C", bare, "update-ref", "refs/heads/main", commit])
    must(["git", "-C", bare, "symbolic-ref", "HEAD", "refs/heads/main"])
    return bare


# --- the wheel


@functools.cache
def make_wheel() -> pathlib.Path:
    must([ROOT / "ops/dev/wheel"], 1200)
    return next((ROOT / "build/wheel").glob("*.whl"))


def check_wheel(report: Report, home: pathlib.Path) -> pathlib.Path:
    file = make_wheel()
    tag = re.search(rf"-py3-none-({PLATFORM})\.whl$", file.name)
    report.check("the wheel is for any Python 3 on manylinux", tag, file.name)
    size = file.stat().st_size
    report.check("the wheel has at most 16 MB", size <= WHEEL_BYTES, f"{size / 1e6:.1f} MB")
    must([sys.executable, "-m", "venv", home / "audit"])
    must([home / "audit/bin/pip", "install", "--quiet", "auditwheel==6.8.2"])
    said = " ".join(must([home / "audit/bin/auditwheel", "show", file]).split())
    # The oldest policy that the wheel meets.
    met = re.search(rf'is consistent with the following platform tag: "({PLATFORM})"', said)
    report.check("auditwheel accepts its tag", tag and met and met[1] <= tag[1], met[1] if met else said)
    with zipfile.ZipFile(file) as wheel:
        paths = {path.rpartition("/")[2]: path for path in wheel.namelist()}
        notice = wheel.read(paths["NOTICE"]).decode() if "NOTICE" in paths else ""
    bundled = {name for name in paths if ".so." in name}
    listed = set(re.findall(r"^(\S+-posthouse-\S+) \S+=", notice, re.M))
    judge(report, "bundled libraries have own names and a listed source", bundled == listed, str(bundled ^ listed))
    report.check("it has the C header", "posthouse.h" in paths)
    return file


def test_wheel(report: Report, a: argparse.Namespace, home: pathlib.Path) -> None:
    file = check_wheel(report, home)
    numbered = {path.name for path in (ROOT / "examples").glob("[0-9]*")}
    report.check("every numbered example is run here", numbered <= set(EXAMPLES), " ".join(numbered - set(EXAMPLES)))
    must([sys.executable, "-m", "venv", home / "agents"])
    python = home / "agents/bin/python"
    must([python, "-m", "pip", "install", "--quiet", f"{file}[mcp]", "slim-bindings==3.3.8"])
    # The build of the node made the Swift example, too.
    swift = pathlib.Path(a.bin).resolve() / "example07"
    with Node(a.bin, keep=a.keep, extra=["--registry", "127.0.0.1:0"]) as node:
        variables = agent_environment(node, home)
        for name in EXAMPLES:
            words = [python, ROOT / "examples" / name] if name.endswith(".py") else [swift]
            example(report, name, words, 60, env=variables, cwd=home)
        used = must([python, "-c", LATER_CURL], env=variables).strip()
        report.check("a libcurl that is loaded later has the system's nghttp2", used.startswith(("/lib", "/usr")), used)


# --- the README


def test_readme(report: Report, a: argparse.Namespace, home: pathlib.Path) -> None:
    """Runs the three commands behind `make python`, and the example that the page quotes, in a home of their own."""
    make_wheel()
    page = (ROOT / "README.md").read_text()
    found = re.search(r"<!-- skip: install_outside.py runs these -->\n```bash\n(.*?)^```$", page, re.M | re.S)
    commands = found[1].strip() if found else ""
    shown = re.search(r"^```python\n(.*?)^```$", page, re.M | re.S)
    program = shown[1] if shown else ""
    if not report.check("the README has three commands", len(commands.splitlines()) == 3):
        return
    first = page.splitlines()[:40]
    report.check("its first screen has a program of ten lines", program.count("\n") <= 10 and "```python" in first)
    variables = {k: v for k, v in os.environ.items() if not k.startswith(("POSTHOUSE_", "SKYTALE_", "XDG_"))}
    variables["HOME"] = str(home)
    # What the commands use, as in a checkout.
    (home / ".build").mkdir()
    (home / ".build/release").symlink_to(pathlib.Path(a.bin).resolve())
    for name in ("build", "examples"):
        (home / name).symlink_to(ROOT / name)
    began = "began=$(date +%s%N)"
    told = 'echo "took $((($(date +%s%N) - began) / 1000000)) ms"'
    talk = 'PATH="$PWD/.build/release:$PATH" PYTHON=agents/bin/python examples/partner/run.sh'
    script = "\n".join(["trap 'kill $(jobs -p); wait' EXIT", began, commands, told, "echo PROGRAM", talk])
    said = run(["bash", "-c", script], 120, env=variables, cwd=home).stdout
    before, _, after = said.partition("PROGRAM")
    judge(report, "its three commands let two agents talk", "hears: guten Morgen" in before, said)
    seconds = int((re.findall(r"took (\d+) ms", before) or [1 << 20])[0]) / 1000
    report.check("in under a minute", seconds < 60, f"{seconds:.1f} s")
    judge(report, "so does the example that it quotes", "Globex gets: refunded" in after, after)


# --- Swift


def make_app(bare: pathlib.Path, home: pathlib.Path) -> pathlib.Path:
    """The Swift example as a package elsewhere, which uses others as well."""
    packages = WELL_KNOWN | SHARED
    for package, targets in packages.items():
        folder = home / package
        for target in targets:
            (folder / "Sources" / target).mkdir(parents=True)
            (folder / "Sources" / target / "one.swift").write_text(f'public let own{target} = "{target}"\n')
        listed = ", ".join(f'.target(name: "{target}")' for target in targets)
        product = f'.library(name: "{package}", targets: {json.dumps(targets)})'
        (folder / "Package.swift").write_text(
            MANIFEST.format(name=package, rest=f"products: [{product}], targets: [{listed}]")
        )
    app = home / "app"
    shutil.copytree(ROOT / "examples/07_swift", app, ignore=shutil.ignore_patterns(".build"))
    alias = re.search(r"`(moduleAliases: .*?)`", (ROOT / "Agent/README.md").read_text())
    beside = "".join(f', .package(path: "../{package}")' for package in packages)
    names = {package: f", {alias[1]}" if alias and package in SHARED else "" for package in packages}
    uses = "".join(f', .product(name: "{package}", package: "{package}"{more})' for package, more in names.items())
    manifest = (app / "Package.swift").read_text()
    for old, new in {
        '.package(name: "posthouse", path: "../..")': f'.package(url: "file://{bare}", branch: "main"){beside}',
        'package: "posthouse")': f'package: "posthouse"){uses}',
    }.items():
        assert old in manifest, old
        manifest = manifest.replace(old, new)
    (app / "Package.swift").write_text(manifest)
    program = app / "Sources/talk/main.swift"
    program.write_text(f"import Crypto\nimport OtherBase\n{program.read_text()}\nprint(ownBase, ownCrypto)\n")
    return app


def test_swift(report: Report, a: argparse.Namespace, home: pathlib.Path) -> None:
    app = make_app(repository(home), home)
    done = run(["swift", "package", "show-dependencies"], 120, cwd=app)
    report.check("a package beside well-known ones takes AgentKit by git URL", done.returncode == 0, end(done))
    if a.counts != "proof":
        return
    done = run(["swift", "build"], 3000, cwd=app)
    if not report.check("it builds", done.returncode == 0, end(done)):
        return
    with Node(a.bin, keep=a.keep) as node:
        variables = agent_environment(node, home)
        for _ in range(3):
            example(report, "07_swift", [app / ".build/debug/talk"], 60, env=variables, cwd=home)


# --- pip from a git URL


def test_git(report: Report, a: argparse.Namespace, home: pathlib.Path) -> None:
    bare = repository(home)
    must([sys.executable, "-m", "venv", home / "agents"])
    pip = home / "agents/bin/pip"
    programs = home / "programs"
    programs.mkdir()
    for program in pathlib.Path("/usr/bin").iterdir():
        if not program.name.startswith("swift"):
            (programs / program.name).symlink_to(program)
    without = {**os.environ, "PATH": str(programs)}
    for place in ("", "#subdirectory=python"):
        done = run([pip, "install", f"git+file://{bare}{place}"], 120, env=without, cwd=home)
        told = "'swift' is not on PATH: get Swift 6.2" in done.stdout
        judge(report, f"pip says that Swift is missing (git URL{place})", done.returncode != 0 and told, done.stdout)
    if a.counts != "proof":
        return
    done = run([pip, "install", f"git+file://{bare}#subdirectory=python"], 3000, cwd=home)
    report.check("pip builds it", done.returncode == 0, end(done))
    with Node(a.bin, keep=a.keep) as node:
        words = [home / "agents/bin/python", ROOT / "examples/compatibility/skytale_two_agents.py"]
        example(report, "compatibility/skytale_two_agents.py", words, 60, env=agent_environment(node, home), cwd=home)
    state = must(["git", "-C", ROOT, "status", "--porcelain", "--ignored", "python"])
    report.check("nothing was built in the checkout", "build" not in state and "egg-info" not in state, state)


# --- other systems


def run_agents(report: Report, a: argparse.Namespace, home: pathlib.Path, enter: list[object], python: object) -> None:
    """Runs agents under another Python. `enter` ends with an `env` whose working directory is `home`."""
    shutil.copytree(ROOT / "examples", home / "examples")
    with SecureNode(a, home) as node:
        variables = [f"{k}={v}" for k, v in agent_environment(node, home).items() if k.startswith("SKYTALE")]
        words = [*enter, *variables, python]
        for name in (
            "00_call_a_skill.py",
            "compatibility/skytale_two_agents.py",
            "compatibility/skytale_restart.py",
            "compatibility/skytale_members.py",
            "compatibility/skytale_asyncio.py",
        ):
            example(report, name, [*words, f"examples/{name}"], 60)
        done = run([*words, "-c", OVER_QUIC, f"https://{node.grpc_tls}", node.tls_url, "ca.pem"], 60)
        report.check("an agent uses TLS and QUIC", done.returncode == 0, end(done))


def test_conda(report: Report, a: argparse.Namespace, home: pathlib.Path) -> None:
    must(
        ["micromamba", "create", "--yes", "--prefix", home / "conda", "--channel", "conda-forge", "python", "pip"], 900
    )
    python = home / "conda/bin/python"
    shown = must([python, "-VV"]).strip()
    report.check("conda-forge's Python", "conda-forge" in shown, shown)
    must([python, "-m", "pip", "install", "--no-index", make_wheel()])
    run_agents(report, a, home, ["env", "-i", "-C", home, f"HOME={home}"], python)


def test_debian(suite: str, report: Report, a: argparse.Namespace, home: pathlib.Path) -> None:
    file = make_wheel()
    root = home / "debian"
    include = "--include=python3,python3-venv"
    must(["debootstrap", "--variant=minbase", include, suite, root, "http://deb.debian.org/debian"], 900)
    shutil.copy(file, root / "tmp")
    # With /proc, as every container has it: Swift's thread pool reads there. The mount ends with its command.
    enter = (
        'mount -t proc proc "$0/proc" && exec chroot "$0" /usr/bin/env -i -C /tmp PATH=/usr/bin:/bin HOME=/root "$@"'
    )
    inside = ["unshare", "--mount", "--propagation", "private", "sh", "-c", enter, root]
    shown = must([*inside, "python3", "--version"]).strip()
    report.check(f"a bare Debian {suite}", not list(root.rglob("libswift*")), shown)
    must([*inside, "python3", "-m", "venv", "/agents"])
    must([*inside, "/agents/bin/pip", "install", "--no-index", f"/tmp/{file.name}"])
    run_agents(report, a, root / "tmp", inside, "/agents/bin/python")


OTHER_SYSTEMS = {
    "debian": functools.partial(test_debian, "bookworm"),
    "debian13": functools.partial(test_debian, "trixie"),
    "conda": test_conda,
}
PARTS = {"wheel": test_wheel, "readme": test_readme, "swift": test_swift, "git": test_git, **OTHER_SYSTEMS}


def main() -> int:
    a = arguments(__doc__, parts="")
    report = Report("installed outside")
    chosen = (
        a.parts.split(",") if a.parts else [part for part in PARTS if part not in OTHER_SYSTEMS or a.counts == "proof"]
    )
    if unknown := set(chosen) - set(PARTS):
        sys.exit(f"no such part: {', '.join(sorted(unknown))}; there are {', '.join(PARTS)}")
    for part in chosen:
        if part.startswith("debian") and os.geteuid() != 0:
            report.skip_part(f"{part} (needs root)")
            continue
        if part == "conda" and not shutil.which("micromamba"):
            report.skip_part("conda (needs micromamba)")
            continue
        began = time.monotonic()
        with tempfile.TemporaryDirectory(prefix="posthouse-outside-") as home:
            PARTS[part](report, a, pathlib.Path(home))
        report.number(f"{part} {time.monotonic() - began:.0f} s")
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
