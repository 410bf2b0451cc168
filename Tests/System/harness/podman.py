"""Debian 13's podman and podman-compose in namespaces of their own, without control groups or a route out. Needs root.

    with Podman() as engine:
        image = engine.load(archive)
        engine.podman("run", "--detach", "--publish", "9000:8000", image)
        subprocess.run(engine.in_network("curl", "http://127.0.0.1:9000/livez"))

Resource limits do not work, and health checks run only on `podman healthcheck run`."""

import os
import pathlib
import shutil
import subprocess
import tempfile

from harness.node import ROOT

FILES = {
    "etc/resolv.conf": "nameserver 127.0.0.1\n",
    "etc/hosts": "127.0.0.1 localhost\n",
    "etc/containers/containers.conf": """
[containers]
cgroups = "disabled"
log_driver = "k8s-file"
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "crun"
pull_policy = "never"
""",
}
ENVIRONMENT = ["PATH=/usr/sbin:/usr/bin", "HOME=/root", "LANG=C.UTF-8", "PODMAN_IGNORE_CGROUPSV1_WARNING=1"]
# The storage is a plain folder, because an overlay cannot hold the upper layer of another one.
# /sys/fs/cgroup stays empty, because crun refuses a hybrid tree.
# Process 1 exits when the test's pipe closes, and the kernel then kills all the others.
BOOT = """
ip link set lo up
mount -t overlay -o "lowerdir=$1,upperdir=upper,workdir=work" overlay root
mount --mkdir --bind storage root/var/lib/containers
cd root
mount -t proc proc proc
mount -t sysfs -o ro sys sys
mount -t tmpfs -o ro none sys/fs/cgroup
mount -t tmpfs run run
mount -t tmpfs shm dev/shm
mount -t devpts -o newinstance pts dev/pts
mount --mkdir --bind "$2" ".$2"
mkdir old
pivot_root . old
umount --lazy /old
echo ready
exec catatonit -- cat
"""


def unavailable() -> str:
    """Why this machine cannot run the engine, or an empty string."""
    if os.geteuid() != 0 or not all(map(shutil.which, ("debootstrap", "ip", "unshare"))):
        return "podman needs root, debootstrap, ip and unshare"
    trial = subprocess.run("unshare --net --mount --pid --fork true".split(), capture_output=True, check=False)
    if trial.returncode != 0:
        return "podman needs namespaces, which are not allowed here"
    return ""


class Podman:
    """A context manager with its own images, containers, volumes and network. Its first use downloads podman.

    `folder` has the same path for the test and for the engine, whose commands run in it."""

    def __enter__(self) -> "Podman":
        root = subprocess.check_output([ROOT / "ops/dev/podman"], text=True).strip()
        self._home = pathlib.Path(tempfile.mkdtemp(prefix="posthouse-podman-")).resolve()
        self.folder = self._home / "shared"
        for name in ("upper/etc/containers", "work", "root", "storage", "shared"):
            (self._home / name).mkdir(parents=True)
        for name, text in FILES.items():
            (self._home / "upper" / name).write_text(text)
        self._holder = subprocess.Popen(
            [*"unshare --net --mount --uts --ipc --pid --kill-child sh -ec".split(), BOOT, "sh", root, self.folder],
            cwd=self._home,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        assert self._holder.stdout
        if self._holder.stdout.readline() != b"ready\n":
            self.__exit__()
            raise RuntimeError("podman's namespaces cannot be set up")
        self._pid = int(subprocess.check_output(["pgrep", "-P", str(self._holder.pid)]))
        return self

    def __exit__(self, *_: object) -> None:
        self._holder.communicate(timeout=120)
        shutil.rmtree(self._home)

    def inside(self, *command: object) -> list[str]:
        """The command line that runs a program of the engine's root. It may begin with NAME=VALUE words."""
        enter = f"nsenter --target={self._pid} --net --mount --uts --ipc --pid env -i".split()
        return [*enter, f"--chdir={self.folder}", *ENVIRONMENT, *map(str, command)]

    def in_network(self, *command: object) -> list[str]:
        """The command line that runs a program of this machine where it reaches published ports and containers.
        The program ends with the thread that starts it."""
        return [*f"nsenter --target={self._pid} --net setpriv --pdeathsig=KILL".split(), *map(str, command)]

    def run(
        self, *command: object, stdin: str = "", check: bool = True, timeout: float = 600
    ) -> subprocess.CompletedProcess[str]:
        """Runs a program of the engine's root, such as podman or podman-compose."""
        done = subprocess.run(
            self.inside(*command), input=stdin, capture_output=True, text=True, timeout=timeout, check=False
        )
        if check and done.returncode != 0:
            said = done.stdout[-800:] + done.stderr[-1500:]
            raise RuntimeError(f"{' '.join(map(str, command))}: exit {done.returncode}: {said}")
        return done

    def podman(self, *words: object) -> str:
        """The output of a podman command that must succeed."""
        return self.run("podman", *words).stdout.strip()

    def load(self, archive: pathlib.Path | str) -> str:
        """Loads an image archive from any path of this machine, and returns the image's first name."""
        with open(archive, "rb") as source:
            said = subprocess.check_output(
                self.inside("podman", "load", "--quiet"), stdin=source, text=True, timeout=900
            )
        return said.splitlines()[0].removeprefix("Loaded image: ")
