#!/usr/bin/env python3
"""A real call through the files of `make release`, in systems without Swift. It requires root. --parts takes:

files       the checksums, the list of components, and that the server's packages have the same programs
bookworm    the tarball, the wheels, the Node.js package and the Debian package in a bare Debian 12
trixie      the same in a bare Debian 13
glibc-2.34  the tarball, a cluster and the wheels with the C and C++ libraries of RHEL 9's age (micromamba)"""

# /// rows
# [release-roots]
# shows = "a call through each package: Debian 12, 13, glibc 2.34"
# tier = "proof"
# needs = ["root", "network", "module"]
# pages = true
# seconds = 1800
# ///

import os
import pathlib
import re
import shutil
import sys
import tempfile
import time
import zipfile

from harness.artifacts import PATTERNS, artifact, release_folder
from harness.debian import run
from harness.node import ROOT, Report, arguments
from harness.roots import Root

AWAIT = 'await() { for _ in $(seq 1200); do if "$@" >/dev/null 2>&1; then return; fi; sleep 0.1; done; "$@"; }\n'
AWAIT_DEV = "await test -e .local/state/posthouse/dev/credential\n"
UNPACK = """mkdir "any folder"; tar -C "any folder" --strip-components=1 -xf posthouse-[0-9]*.tar.gz
PATH="$HOME/any folder/bin:$PATH"
"""
DEV = "posthouse dev >/dev/null 2>&1 &\n" + AWAIT_DEV
SHELL_CALL = "agentanycastd --version\nposthouse skill serve shout -- tr a-z A-Z &\nposthouse skill call shout hello\n"
NODE_CALL = """mkdir -p node_modules/posthouse
tar -C node_modules/posthouse --strip-components=1 -xf posthouse-node-*.tgz
node --input-type=module -e '
import { Agent } from "posthouse";
const agent = await Agent.open("shouter");
agent.skill("shout", async (call) => call.input.toUpperCase());
await agent.start();
console.log(await agent.call("shout", "hello"));
await agent.close();'
"""
TESTING = """python3 -m venv agents; agents/bin/pip install --no-index --find-links . posthouse posthouse-server
agents/bin/python -c '
import posthouse.testing
with posthouse.testing.Relay() as relay, posthouse.BlockingAgent(**relay.settings("shouter")) as agent:
    agent.skill("shout")(lambda call: call.input.upper())
    agent.start()
    print(agent.call("shout", "hello"))'
"""
CLUSTER = """posthouse tls cluster --dir ca --nodes n1,n2,n3 --out certs
for n in 1 2 3; do
  posthoused --data n$n --node-name n$n --cluster 127.0.0.1:700$n --cert-dir certs --grpc 127.0.0.1:0 \\
    --http 127.0.0.1:0 --registry off --seeds 127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003 --expect 3 >log$n 2>&1 &
done
await sh -c "posthouse check --data n1 | grep 'ok .*in etcd on n1, n2, n3'"
await sh -c "posthouse metadata show --data n1 | grep 'n1 (3'"
posthouse metadata show --data n1
"""


def check(report: Report, root: Root, claim: str, script: str, wanted: str = "HELLO") -> None:
    done = root.shell(AWAIT + script)
    is_right = done.returncode == 0 and wanted in done.stdout
    report.check(f"{root.path.name}: {claim}", is_right, "" if is_right else done.stdout[-1500:])


def check_wheels(report: Report, root: Root) -> None:
    page = (ROOT / "docs/operating/install.md").read_text()
    (root.path / "release/hello.py").write_text(re.findall(r"```python\n(.*?)```", page, re.S)[0])
    block = re.findall(r"release_roots.py runs these -->\n```bash\n(.*?)```", page, re.S)[0]
    install, start, call = (line.partition("#")[0] for line in block.splitlines())
    script = f"python3 -m venv agents; . agents/bin/activate\n{install}\n{start} >/dev/null 2>&1 &\n{AWAIT_DEV}{call}"
    began = time.monotonic()
    check(report, root, "the manual's three commands give a result from the wheels", script)
    report.number(f"{root.path.name}: first result after {time.monotonic() - began:.0f} s")
    check(report, root, "posthouse.testing finds the wheel's node without PATH", TESTING)


def test_debian(report: Report, root: Root, package: str) -> None:
    extras = [path for name in ("libswift*", "librocksdb*", "etcd") for path in root.path.rglob(name)]
    report.check(f"{root.path.name} has no Swift, RocksDB or etcd", not extras, extras or "")
    check(report, root, "the tarball answers a call", UNPACK + DEV + SHELL_CALL)
    root.install(f"/release/{package}")
    check(report, root, "the Debian package answers a call", DEV + SHELL_CALL)
    root.install("posthouse-", "python3-venv", "nodejs")
    check_wheels(report, root)
    check(report, root, "the Node.js package makes a call", UNPACK + DEV + NODE_CALL)


def test_old_glibc(report: Report, root: Root) -> None:
    root.use_old_libraries()
    check(report, root, "the root has that glibc", "/lib/*/libc.so.6", "version 2.34")
    check(report, root, "the tarball answers a call", UNPACK + DEV + SHELL_CALL)
    check(report, root, "three nodes run the bundled etcd", UNPACK + CLUSTER, "n1 (3.5.")
    check_wheels(report, root)


def test_files(report: Report, programs: str, home: pathlib.Path) -> None:
    files = {kind: artifact(programs, kind) for kind in PATTERNS}
    sums = run("env", "-C", release_folder(programs), "LC_ALL=C", "sha256sum", "--check", "SHA256SUMS").stdout
    report.check("every file has its checksum", all(f"{file.name}: OK" in sums for file in files.values()))
    listed = files["components"].read_text()
    for name in ("rocksdb", "openssl", "etcd", "swift", "golang-google-grpc", "a2a-sdk"):
        report.check(
            f"{name} is listed with version and licence", re.search(rf"^  {name} +\d\S+ +Apache-2", listed, re.M)
        )
    in_module = listed.partition("The WebAssembly module")[2].partition("The image's")[0]
    report.check("the module's components are listed", re.search(r"^  bearssl +\d\S+ +MIT", in_module, re.M))
    run("tar", "-C", home, "--strip-components=1", "-xf", files["tarball"])
    run("dpkg-deb", "--extract", files["deb"], home / "deb")
    zipfile.ZipFile(files["server-wheel"]).extractall(home / "wheel")
    wheel = next(home.glob("wheel/*.data"))
    for folder, in_wheel in (("bin", "scripts"), ("lib/posthouse", "data/lib/posthouse")):
        done = run(
            "diff", "-qr", f"--from-file={home / folder}", home / "deb/usr" / folder, wheel / in_wheel, check=False
        )
        report.check(f"tarball, wheel and package have the same {folder}", done.returncode == 0, done.stdout)
    report.number(
        ", ".join(f"{kind} {files[kind].stat().st_size / 1e6:.0f} MB" for kind in ("tarball", "deb", "image"))
    )


def main() -> int:
    parts = ["files", "bookworm", "trixie", "glibc-2.34"]
    a = arguments(__doc__, parts=",".join(parts))
    if unknown := set(a.parts.split(",")) - set(parts):
        sys.exit(f"no such part: {', '.join(sorted(unknown))}; there are {', '.join(parts)}")
    report = Report("release-roots")
    if os.geteuid() != 0:
        return report.skip("needs root")
    files = [artifact(a.bin, kind) for kind in ("deb", "tarball", "server-wheel", "wheel", "portable-wheel", "node")]
    for part in a.parts.split(","):
        with tempfile.TemporaryDirectory(prefix="posthouse-roots-") as folder:
            home = pathlib.Path(folder)
            if part == "files":
                test_files(report, a.bin, home)
            elif part != "glibc-2.34":
                test_debian(report, Root(home / part, part, files), files[0].name)
            elif shutil.which("micromamba"):
                test_old_glibc(report, Root(home / part, "bookworm", files))
            else:
                report.skip_part(f"{part} (micromamba is not on PATH)")
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
