"""A relay of one's own for tests: a real ``posthoused`` on free ports of loopback, with a temporary directory.
``with Relay() as relay: agent = Agent(**relay.settings("alice"))``."""

from __future__ import annotations

import contextlib
import importlib.metadata
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import threading
from collections.abc import Mapping, Sequence
from typing import Any

from ._agent.credential import PinnedCredential
from ._system.files import folder_name

PROGRAM = "POSTHOUSED"
_REMEDY = "run a node from the container image, and give your agents its credential in POSTHOUSE_CREDENTIAL"
# Ends the relay when the pipe from this process closes, so also when this process is killed.
KEEPER = '"$@" & relay=$!; echo "$relay" >pid; exec >&- 2>&-; cat >/dev/null; kill -9 "$relay"; wait "$relay"'


def _program_of_wheel() -> str | None:
    """Finds the program of ``posthouse-server``, which is not on ``PATH`` unless its environment is activated."""
    try:
        files = importlib.metadata.files("posthouse-server") or []
    except importlib.metadata.PackageNotFoundError:
        return None
    return next((shutil.which(str(file.locate())) for file in files if file.name == "posthoused"), None)


def find_program(given: str | None = None) -> str:
    """Finds ``posthoused``, which must have ``posthouse`` beside it.

    Args:
        given: The path of ``posthoused``. Default: ``POSTHOUSED``, else the program of the package
            ``posthouse-server``, else the one on ``PATH``.

    Returns:
        The absolute path.

    Raises:
        FileNotFoundError: A program is missing, as it always is on macOS and Windows.
    """
    if sys.platform != "linux":
        raise FileNotFoundError(f"no program posthoused, as a node runs only on Linux: {_REMEDY}")
    found = given or os.environ.get(PROGRAM) or _program_of_wheel() or shutil.which("posthoused")
    if not found or not os.access(found, os.X_OK):
        raise FileNotFoundError(
            f"no program posthoused{f' at {found}' if found else ''}: install the wheel posthouse-server, or "
            f"build it ('make build' puts it into .build/release), then put it on PATH or name it in {PROGRAM}; "
            f"where neither is possible, {_REMEDY}"
        )
    program = pathlib.Path(found).resolve()
    if not os.access(program.with_name("posthouse"), os.X_OK):
        raise FileNotFoundError(f"no program posthouse beside {program}: both are made by 'make build'")
    return str(program)


def _environment() -> dict[str, str]:
    """The test's own settings for a node are not for this one."""
    return {name: value for name, value in os.environ.items() if not name.startswith("POSTHOUSE_")}


def _repeated(option: str, values: str | Sequence[str]) -> list[str]:
    return [word for value in ([values] if isinstance(values, str) else values) for word in (option, value)]


class Partner:
    """Another organisation at a test's relay. ``Relay.partner`` makes one.

    Attributes:
        tenant: The tenant's name.
    """

    def __init__(self, relay: Relay, tenant: str) -> None:
        self.tenant = tenant
        self._relay = relay

    def credential(self, name: str, serves: str | Sequence[str] = (), options: Sequence[str] = ()) -> str:
        """Makes a credential of the partner, as ``Relay.credential`` does for the relay's own tenant.

        Args:
            name: The agent's name, or a prefix and ``*``.
            serves: The skills that the agent may serve: names, or prefixes and ``*``.
            options: Further words for ``posthouse credential create``.

        Returns:
            The credential's line.

        Raises:
            RuntimeError: The relay does not run, or the command has refused an argument.
        """
        return self._relay._credential(self.tenant, name, serves, options)


class Relay:
    """A real node with one tenant, on free loopback ports, for the time of a ``with`` block.

    Attributes:
        tenant: The tenant's name.
        api_key: The tenant's API key.
        api_url: The token API's address, for an agent's ``url``.
        endpoint: The relay's gRPC address.
        registry: The registry's address.
        directory: The temporary directory with the node's data and log.
        pid: The node's process id.
    """

    def __init__(
        self,
        tenant: str = "acme",
        program: str | None = None,
        start_timeout: float = 30.0,
        settings: Mapping[str, object] | None = None,
    ) -> None:
        """Finds the programs. The relay starts with the ``with`` block.

        Args:
            tenant: The tenant to create.
            program: The path of ``posthoused``. Default: ``POSTHOUSED``, else it is looked for on ``PATH``.
            start_timeout: Seconds to wait for the relay to start.
            settings: The node's settings, such as ``{"retention.messages": 100}``.

        Raises:
            FileNotFoundError: A program is missing, as it always is on macOS and Windows.
        """
        self._settings = dict(settings or {})
        self.tenant = tenant
        self._program = find_program(program)
        self._start_timeout = start_timeout
        self._process: subprocess.Popen[str] | None = None
        self._making_root = threading.Lock()
        self.directory = ""
        self.pid = 0
        self.endpoint = self.api_url = self.registry = self.api_key = ""

    def __enter__(self) -> Relay:
        self.directory = tempfile.mkdtemp(prefix="posthouse-relay-")
        try:
            self._start()
        except BaseException:
            self.stop()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _start(self) -> None:
        local = "127.0.0.1:0"
        admin = os.path.join(self.directory, "admin.sock")
        command = [self._program, "--data", os.path.join(self.directory, "data"), "--admin-socket", admin]
        command += ["--grpc", local, "--http", local, "--registry", local]
        for name, value in self._settings.items():
            command += ["--set", f"{name}={value}"]
        with open(os.path.join(self.directory, "log"), "wb") as log:
            self._process = subprocess.Popen(
                ["/bin/sh", "-c", KEEPER, "relay", *command],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                encoding="utf-8",
                env=_environment(),
                cwd=self.directory,
                # Ctrl-C is for the test, which ends the relay when it is done.
                start_new_session=True,
            )
        ready = dict(re.findall(r"(\w+)=(\S+)", self._first_line(self._process)))
        if not {"grpc", "http", "registry"} <= ready.keys():
            raise RuntimeError(f"posthoused does not serve; its log ends: {self.log()[-2000:]}")
        self.pid = int(pathlib.Path(self.directory, "pid").read_text())
        self.endpoint = f"http://{ready['grpc']}"
        self.api_url = f"http://{ready['http']}"
        self.registry = f"http://{ready['registry']}"
        made = self._run(f"no tenant {self.tenant}", "tenant", "create", self.tenant, "-o", "json")
        self.api_key = str(json.loads(made)["api_key"])

    def _run(self, failure: str, *words: str) -> str:
        """Returns the output of the command ``posthouse`` at this relay."""
        done = subprocess.run(
            [str(pathlib.Path(self._program).with_name("posthouse")), *words],
            capture_output=True,
            encoding="utf-8",
            check=False,
            env=_environment() | {"POSTHOUSE_ADMIN_SOCKET": os.path.join(self.directory, "admin.sock")},
            timeout=self._start_timeout,
        )
        if done.returncode != 0:
            raise RuntimeError(f"{failure}: {done.stderr.strip()}")
        return done.stdout.strip()

    def credential(self, name: str, serves: str | Sequence[str] = (), options: Sequence[str] = ()) -> str:
        """Makes a credential with this relay's URL and an API key: ``Agent(credential=relay.credential("alice"))``.

        Args:
            name: The agent's name, or a prefix and ``*``.
            serves: The skills that the agent may serve: names, or prefixes and ``*``.
            options: Further words for ``posthouse credential create``, such as ``["--expires", "1h"]``.

        Returns:
            The credential's line. All credentials of this relay are from one root. An ``Agent`` or a
            ``BlockingAgent`` that gets this object as its ``credential`` takes no address or key from variables.

        Raises:
            RuntimeError: The relay does not run, or the command has refused an argument.
        """
        return self._credential(self.tenant, name, serves, options)

    def _credential(self, tenant: str, name: str, serves: str | Sequence[str], options: Sequence[str]) -> str:
        words = ["credential", "create", name, "--root", self._root(tenant), *options]
        if "--url" not in options:
            words += ["--url", self.api_url]
        return PinnedCredential(self._run(f"no credential for {name}", *words, *_repeated("--serve", serves)))

    def _root(self, tenant: str) -> str:
        """Returns the file of the tenant's root, which is made at its first use."""
        if self._process is None:
            raise RuntimeError("the relay does not run: use it in a with statement")
        root = os.path.join(self.directory, "tenant.root" if tenant == self.tenant else f"partner-{tenant}.root")
        with self._making_root:
            if not os.path.exists(root):
                self._run("no root", "root", "create", tenant, "--out", root)
        return root

    def partner(self, tenant: str, admits: str | Sequence[str]) -> Partner:
        """Makes another tenant with a root of its own, whose skills the agents of this relay's tenant can call.

        Args:
            tenant: The partner's name.
            admits: The partner's skills that they may call: names, or prefixes and ``*``.

        Returns:
            The partner, which makes the credentials of its agents.

        Raises:
            RuntimeError: The relay does not run, the tenant exists, or a command has refused an argument.
        """
        own = self._root(self.tenant)
        self._run(f"no tenant {tenant}", "tenant", "create", tenant)
        other = self._root(tenant)
        own_fingerprint, fingerprint = (self._run("no root", "root", "show", one, "-o", "name") for one in (own, other))
        admit = ["policy", "admit", *_repeated("--skill", admits), "--root", other]
        # The first list of a pattern's callers has to name the skills' own tenant too.
        self._run(f"no policy of {tenant}", *admit, f"{tenant}/*", "--only", "--yes")
        self._run(f"no policy of {tenant}", *admit, f"{self.tenant}/*", "--fingerprint", own_fingerprint)
        self._run(f"no policy of {self.tenant}", "policy", "trust", tenant, fingerprint, "--root", own)
        return Partner(self, tenant)

    def _first_line(self, process: subprocess.Popen[str]) -> str:
        lines: list[str] = []
        output = process.stdout
        assert output is not None
        reader = threading.Thread(target=lambda: lines.append(output.readline()), daemon=True)
        reader.start()
        reader.join(self._start_timeout)
        return lines[0] if lines else ""

    def log(self) -> str:
        """Reads the relay's log.

        Returns:
            All that the relay has logged.
        """
        with contextlib.suppress(FileNotFoundError):
            return pathlib.Path(self.directory, "log").read_text("utf-8", errors="replace")
        return ""

    def agent(self, name: str) -> dict[str, Any]:
        """Arguments of ``SkytaleClient`` for an agent of this name, whose state goes with the relay.

        Args:
            name: The agent's name.

        Returns:
            The keyword arguments.
        """
        return {
            "endpoint": self.endpoint,
            "data_dir": os.path.join(self.directory, "agents", folder_name(name)),
            "identity": name,
            "api_key": self.api_key,
            "api_url": self.api_url,
            "registry": self.registry,
        }

    def settings(self, name: str) -> dict[str, Any]:
        """Arguments of ``Agent`` and ``BlockingAgent`` for an agent of this name, whose state goes with the relay.

        Args:
            name: The agent's name.

        Returns:
            The keyword arguments.
        """
        return {"name": name, "url": self.api_url, "api_key": self.api_key, "data_dir": self.agent(name)["data_dir"]}

    def manager(self, name: str) -> dict[str, Any]:
        """Arguments of ``SkytaleChannelManager``.

        Args:
            name: The agent's name.

        Returns:
            The keyword arguments.
        """
        return self.agent(name)

    def stop(self) -> None:
        """Stops the relay and removes its directory."""
        process = self._process
        self._process = None
        if process is not None:
            for pipe in (process.stdin, process.stdout):
                if pipe:
                    pipe.close()
            process.wait(10)
        shutil.rmtree(self.directory, ignore_errors=True)
