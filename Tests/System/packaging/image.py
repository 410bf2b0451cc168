#!/usr/bin/env python3
"""The image under podman, called from outside as in docs/operating/containers.md. Needs root. The words of --parts:

contents  its names, its two etcd programs, and nothing of the build machine
dev       one command gives a development node
manual    the commands of that page for a development node, with the portable wheel on this machine
tls       one published port with TLS, under another user id and with a read-only root; a backup and its restore
users     other user ids, on volumes as podman and as Docker make them
released  the run commands of 0.3.0"""

# /// rows
# [image]
# shows = "the image under podman: dev, one port, TLS, any user, a restore"
# needs = ["root", "network", "module"]
# pages = true
# seconds = 2400
# ///

import os
import re
import shlex
import shutil
import subprocess
import sys

from harness.artifacts import artifact
from harness.node import ROOT, Report, arguments, poll
from harness.outside import Outside, create_credential, is_healthy
from harness.podman import Podman, unavailable

# Unlike Docker, podman would add a writable /tmp and /run, and an entry in /etc/passwd.
CONFINED = "--read-only --read-only-tmpfs=false --passwd=false --cap-drop=ALL --security-opt=no-new-privileges"
DATA = "/var/lib/posthouse"
BACKUPS = "/var/backups/posthouse"
CA = "--ca=/etc/posthouse/tls/fullchain.pem"


class Host(Outside):
    """Runs one container at a time, which is named `node`."""

    def podman(self, words: str) -> str:
        return self.engine.podman(*words.split())

    def start(self, words: str) -> None:
        self.podman(f"run --detach --name node {words}")
        if not poll(120, lambda: is_healthy(self.engine, "node"), 1):
            raise RuntimeError(f"{words}: not healthy: {self.engine.run('podman', 'logs', 'node').stderr[-2000:]}")

    def start_dev(self, words: str) -> str:
        """Returns the credential that the container prints."""
        self.start(words)
        return poll(60, lambda: re.findall(r"^export POSTHOUSE_CREDENTIAL=(\S+)", self.podman("logs node"), re.M), 1)[0]

    def stop(self) -> None:
        self.podman("stop --time 60 node")
        self.report.check("SIGTERM stops the container with 0", self.podman("wait node") == "0")
        self.podman("rm --volumes node")

    def enroll(self, url: str, *options: str) -> str:
        self.podman("exec node posthouse tenant create acme")
        return create_credential(self.engine, "node", url, *options)

    def certificate(self, user: int) -> str:
        """Returns the option that mounts a certificate for localhost."""
        folder = self.engine.folder / f"tls-{user}"
        folder.mkdir()
        request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -addext subjectAltName=DNS:localhost"
        subprocess.run(
            f"{request} -keyout privkey.pem -out fullchain.pem".split(), cwd=folder, capture_output=True, check=True
        )
        os.chown(folder / "privkey.pem", user, user)
        return f"-v {folder}:/etc/posthouse/tls:ro"


def test_contents(report: Report, host: Host) -> None:
    version = host.podman("run --rm posthouse version -o name")
    report.check("the version is a tag", version in host.podman(f"run --rm posthouse:{version} --version"))
    for program, series in {"etcd": "3.4.", "/usr/lib/posthouse/etcd": "3.5."}.items():
        said = host.podman(f"run --rm --entrypoint {program} posthouse --version")
        report.check(f"{program} is {series}x", f"etcd Version: {series}" in said)
    root = host.podman("image mount posthouse")
    files = [f"{root}/etc/{name}" for name in ("hostname", "resolv.conf", "hosts", "machine-id")]
    traces = host.engine.run("grep", "-s", ".", *files, check=False).stdout
    traces += host.engine.run("grep", "-ri", "proxy", f"{root}/etc/apt", check=False).stdout
    traces += "".join(re.findall(r"(?i)\w+_proxy", host.podman("image inspect posthouse")))
    report.check("it has no name, resolver or proxy of the build machine", not traces, traces)
    host.podman("run --detach --name idle --entrypoint sleep posthouse 600")
    report.check("the health check fails without a node", not is_healthy(host.engine, "idle"))
    host.podman("rm --force --time 0 idle")


def test_dev(report: Report, host: Host) -> None:
    first = host.start_dev(f"-p 127.0.0.1:8000:8000 -v dev:{DATA} posthouse dev")
    host.check_serve_and_call("the printed credential is all that the host needs", "--key=first", CREDENTIAL=first)
    report.check("its file has the same", host.podman(f"exec node cat {DATA}/dev/credential") == first)
    report.check("commands in the container find the node", "shout" in host.podman("exec node posthouse queue ls"))
    statuses = [host.status("-XPOST", "http://127.0.0.1:8000/v1/tokens"), host.status("http://127.0.0.1:8000/metrics")]
    report.check("the port requires a key, and has no metrics", statuses == ["401", "404"], statuses)
    ports = re.findall(r" 00000000:(\w{4}) 00000000:0000 0A", host.podman("exec node cat /proc/net/tcp"))
    report.check("no other port is open", [int(port, 16) for port in ports] == [8000], ports)
    host.podman("kill node")
    host.podman("rm --force node")

    url = "http://127.0.0.1:19000"
    published = "-p 127.0.0.1:19000:8000 -p 127.0.0.1:19001:8080"
    second = host.start_dev(f"{published} -v dev:{DATA} posthouse dev --url {url} --console-port 8080")
    host.check_call("the credential and a result outlast a killed container", "--key=first", CREDENTIAL=first, URL=url)
    host.check_serve_and_call("--url names another host port", CREDENTIAL=second)
    statuses = [host.status("--location", f"http://127.0.0.1:19001/{path}") for path in ("console", "metrics")]
    token = host.podman("exec node posthouse admin token --read-only -o name")
    statuses.append(host.status("--oauth2-bearer", token, "http://127.0.0.1:19001/metrics"))
    report.check("the console's port requires an admin token for data", statuses == ["200", "403", "200"], statuses)
    host.stop()

    host.podman("network create agents")
    third = host.start_dev(f"{CONFINED} --user 1234 --network agents -p 127.0.0.1:9000:9000 posthouse dev --port 9000")
    with host.worker(CREDENTIAL=third):
        host.check_call("--port, as another user and with a read-only root", CREDENTIAL=third)
        variables = f"-e POSTHOUSE_CREDENTIAL={third} -e POSTHOUSE_URL=http://node:9000"
        said = host.podman(f"run --rm --network agents {variables} posthouse skill call shout hello")
        report.check("a call from another container", said == "HELLO", said)
    host.stop()

    for words, message in {
        "--url http://127.0.0.1:9000": "without --listen",
        "--listen 127.0.0.1:9000": "without a port",
        "--listen 127.0.0.1 --url 9000": "--url must be",
        "--listen 127.0.0.1 --console-port 8000": "must differ",
    }.items():
        done = host.engine.run(*f"podman run --rm --entrypoint posthouse posthouse dev {words}".split(), check=False)
        report.check(f"dev refuses {words}", done.returncode == 2 and message in done.stderr, done.stderr)


def test_manual(report: Report, host: Host) -> None:
    page = (ROOT / "docs/operating/containers.md").read_text()
    node, agent = re.findall(r"image.py runs these -->\n```bash\n(.*?)```", page, re.S)
    if os.uname().machine == "aarch64":
        node = node.replace("x86_64", "aarch64").replace("--platform linux/amd64", "")
    folder = host.engine.folder
    install = (ROOT / "docs/operating/install.md").read_text()
    (folder / "hello.py").write_text(re.findall(r"```python\n(.*?)```", install, re.S)[0])
    shutil.copy(artifact(host.programs, "image"), folder)
    # The engine's network has no route to an index.
    download = ["download", "--quiet", "--dest", folder, artifact(host.programs, "portable-wheel")]
    subprocess.run([sys.executable, "-m", "pip", *download], check=True)
    script = f"""cd {folder}
        export PIP_NO_INDEX=1 PIP_FIND_LINKS=. PIP_QUIET=1
        docker() {{ {shlex.join(host.engine.inside())} POSTHOUSE_CREDENTIAL="$POSTHOUSE_CREDENTIAL" podman "$@"; }}
        trap 'docker stop posthouse >/dev/null' EXIT
        {{ {node} }} >node.log &
        until grep -qs Ready node.log; do kill -0 $!; sleep 0.2; done
        {agent}
        docker exec posthouse posthouse queue ls
        docker exec -e POSTHOUSE_CREDENTIAL posthouse posthouse skill search shout"""
    said = host.run("bash", "-ec", script)
    report.check("the manual's commands make a call through the published port", said.startswith("HELLO"), said)
    report.check("its commands in the container see the skill", said.count("dev/shout") >= 2)


def test_tls(report: Report, host: Host) -> None:
    common = f"{CONFINED} --user 1000:1000 -v backups:{BACKUPS}"
    node = f"{common} --hostname relay1 -p 14443:9443 {host.certificate(1000)}"
    host.start(f"{node} -v original:{DATA} posthouse")
    credential = host.enroll("https://localhost:14443", CA)
    host.check_serve_and_call("a call over TLS under another host port", "--key=first", CREDENTIAL=credential)
    host.podman(f"exec node posthouse cluster backup {BACKUPS}/first")
    host.stop()
    host.podman("volume rm original")
    host.podman(f"run --rm {common} -v restored:{DATA} posthouse backup restore --from {BACKUPS}/first --data {DATA}")
    host.podman(f"run --rm {common} -v restored:{DATA} posthouse channel verify --data {DATA}")
    host.start(f"{node} -v restored:{DATA} posthouse")
    host.check_call("a restored volume has the result, without a worker", "--key=first", CREDENTIAL=credential)
    host.check_serve_and_call("and serves new calls", CREDENTIAL=credential)
    host.stop()


def test_users(report: Report, host: Host) -> None:
    # podman gives a new volume to the container's user. Docker copies the owner and the mode from the image.
    root = host.podman("image mount posthouse")
    host.engine.run("cp", "-a", root + DATA, "data")
    host.engine.run("cp", "-a", root + BACKUPS, "backups")
    for options in (
        f"--user 4321:4321 -v ./data:{DATA} -v ./backups:{BACKUPS}",
        "--user 1000680000:0",
        "--user 0 --read-only-tmpfs -e POSTHOUSE_ADMIN_SOCKET=/dev/shm/admin.sock",
    ):
        host.start(f"{CONFINED} {options} -p 127.0.0.1::8000 posthouse --edge 0.0.0.0:8000 --insecure")
        credential = host.enroll("http://" + host.podman("port node 8000"))
        host.check_serve_and_call(f"a call at a random host port with {options}", CREDENTIAL=credential)
        host.podman(f"exec node posthouse backup create {BACKUPS}/first")
        shared = host.podman(f"exec node find {DATA} {BACKUPS} -mindepth 1 -maxdepth 1 -perm /077")
        report.check("the data and a backup are private", not shared, shared)
        report.check("the database is at the top of the volume", "db" in host.podman(f"exec node ls {DATA}").split())
        host.stop()


def test_released(report: Report, host: Host) -> None:
    tls = host.certificate(10001)
    (host.engine.folder / "edge.toml").write_text('edge_tls = "0.0.0.0:7443"\n')
    for setting in ("-e POSTHOUSE_EDGE_TLS=0.0.0.0:7443", "-v ./edge.toml:/etc/posthouse/posthouse.toml:ro"):
        host.start(f"{setting} {tls} posthouse")
        report.check(f"{setting} chooses the edge listener", "edge-tls=0.0.0.0:7443" in host.podman("logs node"))
        host.stop()

    host.start(f"--hostname relay1 -p 5443:5443 -p 8443:8443 -v posthouse:{DATA} {tls} posthouse")
    host.check_serve_and_call("a call over the two TLS ports", CREDENTIAL=host.enroll("https://localhost:8443", CA))
    processes = host.podman("exec node ps -C tini,posthoused -o uid=,comm=").split()
    report.check(
        "as user 10001, under an init process", processes == ["10001", "tini", "10001", "posthoused"], processes
    )
    host.stop()

    published = "-p 127.0.0.1:5000:5000 -p 127.0.0.1:8080:8080"
    host.start(f"{published} -v plain:{DATA} posthouse --grpc 0.0.0.0:5000 --http 0.0.0.0:8080 --insecure")
    key = re.findall(r"sk_live_\w+", host.podman("exec node posthouse tenant create acme"))[0]
    said = host.python(ROOT / "examples/compatibility/skytale_two_agents.py", API_KEY=key)
    report.check("two agents talk over the two plaintext ports", "['Hello Bob']" in said, said)
    host.stop()
    stored = host.podman(f"run --rm -v plain:{DATA} posthouse posthouse channel ls --data {DATA}")
    report.check("the volume has their channel", "acme/examples/two" in stored)

    (host.engine.folder / "own.toml").write_text(f'data = "{DATA}/own"\n')
    host.start("-v ./own.toml:/own.toml:ro posthouse --config /own.toml")
    report.check(
        "a mounted configuration chooses the data directory", "db" in host.podman(f"exec node ls {DATA}/own").split()
    )
    host.stop()


PARTS = {
    "contents": test_contents,
    "dev": test_dev,
    "manual": test_manual,
    "tls": test_tls,
    "users": test_users,
    "released": test_released,
}


def main() -> int:
    a = arguments(__doc__, parts=",".join(PARTS))
    report = Report("image")
    if unknown := set(a.parts.split(",")) - set(PARTS):
        sys.exit(f"no such part: {', '.join(sorted(unknown))}; there are {', '.join(PARTS)}")
    if why := unavailable():
        return report.skip(why)
    archive = artifact(a.bin, "image")
    report.number(f"archive {archive.stat().st_size / 1e6:.0f} MB")
    with Podman() as engine:
        engine.load(archive)
        for part in a.parts.split(","):
            PARTS[part](report, Host(report, engine, a.bin))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
