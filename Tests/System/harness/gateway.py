"""The shipped posthouse-gateway as a process, and two replicas behind nginx with the shipped configuration."""

import contextlib
import functools
import os
import pathlib
import re
import secrets
import ssl
import subprocess
import tempfile
from collections.abc import Iterable, Mapping
from typing import Any, Self

from harness.certificates import certificates
from harness.node import ROOT, _die_with_parent, poll
from harness.proxy import nginx_configuration, reserved_address, running

START_SECONDS = 120
USERS = ("alice", "bob")


@functools.cache
def gateway_python() -> str:
    """GATEWAY_PYTHON names an environment with other versions than the pinned ones."""
    if python := os.environ.get("GATEWAY_PYTHON"):
        return python
    return subprocess.check_output([ROOT / "ops/dev/mcp_venv", "gateway"], text=True).strip()


@functools.cache
def token_of(user: str) -> str:
    """A user has one token at all gateways of a test."""
    return secrets.token_hex(32)


def bearer(user: str = "alice") -> dict[str, str]:
    return {"Authorization": f"Bearer {token_of(user)}"}


def token_options(file: pathlib.Path, users: Iterable[str]) -> list[str]:
    """Writes the users' tokens, and returns the options that name the file."""
    file.touch(0o600)
    file.write_text("".join(f"{user} {token_of(user)}\n" for user in users))
    return ["--tokens-file", str(file)]


class _Endpoint(contextlib.ExitStack):
    url = ""
    authority = ""

    def __init__(self) -> None:
        super().__init__()
        self.home = pathlib.Path(self.enter_context(tempfile.TemporaryDirectory(prefix="posthouse-gateway-")))

    def client_options(self, user: str | None = "alice") -> dict[str, Any]:
        """The arguments for a client of httpx or httpx2."""
        trust = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if self.authority:
            trust.load_verify_locations(self.authority)
        headers = bearer(user) if user else {}
        return {"base_url": self.url, "headers": headers, "verify": trust, "timeout": 60, "trust_env": False}

    def client(self, user: str | None = "alice") -> Any:
        """An httpx.Client, which is closed with this object."""
        import httpx

        return self.enter_context(httpx.Client(**self.client_options(user)))


class Gateway(_Endpoint):
    """One process, which keeps its port over restarts. Without users it has no token file."""

    def __init__(
        self, credential: str, *options: str, users: Iterable[str] = USERS, environment: Mapping[str, str] | None = None
    ) -> None:
        super().__init__()
        self.address = self.enter_context(reserved_address())
        self.url = f"http://{self.address}"
        self.token_file = self.home / "tokens"
        self.options = ["--listen", self.address, "--drain-delay", "0", *options]
        self.options += token_options(self.token_file, users) if users else []
        self.environment = {"PYTHONPATH": str(ROOT / "python"), **os.environ, "XDG_DATA_HOME": str(self.home)}
        self.environment |= {"POSTHOUSE_CREDENTIAL": str(credential), **(environment or {})}
        self.process: subprocess.Popen[bytes] | None = None
        self._log = self.home / "log"
        self._log.touch()
        self._earlier_runs = 0
        self.callback(self.kill9)

    def __enter__(self) -> Self:
        try:
            return self.start()
        except BaseException:
            self.close()
            raise

    def start(self) -> Self:
        """Starts the process, which dies with the calling thread, and waits until it listens."""
        self.begin()
        return self.finish_start()

    def begin(self) -> None:
        self._earlier_runs = len(self.log())
        with self._log.open("ab") as log:
            self.process = subprocess.Popen(
                [gateway_python(), "-m", "posthouse.integrations.gateway", *self.options],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=self.environment,
                preexec_fn=_die_with_parent,
            )

    def finish_start(self) -> Self:
        def announcement() -> re.Match[str] | None:
            return re.search(r"posthouse-gateway: listening on (\S+)\n", self.log()[self._earlier_runs :])

        poll(START_SECONDS, lambda: announcement() or self.process.poll() is not None)
        if not (found := announcement()):
            raise RuntimeError(f"the gateway did not start (exit {self.process.poll()}): {self.log()[-2000:]}")
        self.url = found[1]
        return self

    def log(self) -> str:
        """The output and the errors of all runs."""
        return self._log.read_text(errors="replace")

    def kill9(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def stop(self) -> int:
        """Sends SIGTERM, and returns the exit status."""
        self.process.terminate()
        return self.process.wait(90)

    def restart(self) -> None:
        self.kill9()
        self.start()


class Replicas(_Endpoint):
    """Two gateways that nginx uses in turn, with TLS. With `as_user`, nginx adds that user's token to each request."""

    def __init__(self, credential: str, *options: str, as_user: str = "", **settings: Any) -> None:
        super().__init__()
        self.address = self.enter_context(reserved_address())
        self.url = f"https://{self.address}"
        self.authority, self._certificate, self._key = certificates(str(self.home))
        self.gateways = [self.push(Gateway(credential, "--public-url", self.url, *options, **settings)) for _ in "ab"]
        self._as_user = as_user

    def __enter__(self) -> Self:
        try:
            for gateway in self.gateways:
                gateway.begin()
            for gateway in self.gateways:
                gateway.finish_start()
            self.enter_context(running("nginx", nginx_configuration("", self._servers()), self.address))
        except BaseException:
            self.close()
            raise
        return self

    def _servers(self) -> str:
        text = (ROOT / "ops/gateway/nginx.conf").read_text()
        added = "add_header X-Replica $upstream_addr always;"
        if self._as_user:
            added += f' proxy_set_header Authorization "Bearer {token_of(self._as_user)}";'
        for written, used in (
            ("127.0.0.1:8081", self.gateways[0].address),
            ("127.0.0.1:8082", self.gateways[1].address),
            ("listen 443", f"listen {self.address}"),
            ("/etc/posthouse/gateway/fullchain.pem", self._certificate),
            ("/etc/posthouse/gateway/privkey.pem", self._key),
            ("location / {", "location / { " + added),
        ):
            assert written in text, f"ops/gateway/nginx.conf lacks {written}"
            text = text.replace(written, used)
        return text

    def replica_of(self, headers: Mapping[str, str]) -> Gateway:
        """The gateway that has sent the response with these headers."""
        return next(gateway for gateway in self.gateways if headers["x-replica"].endswith(gateway.address))

    def log(self) -> str:
        return "".join(gateway.log() for gateway in self.gateways)
