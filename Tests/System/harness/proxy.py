"""Debian's nginx and HAProxy as processes of a test."""

import contextlib
import os
import pathlib
import re
import signal
import socket
import subprocess
import tempfile
from collections.abc import Iterator

from harness.node import ROOT, Node, poll

STREAM_MODULE = pathlib.Path("/usr/lib/nginx/modules/ngx_stream_module.so")
PAGE = ROOT / "docs/operating/proxies.md"
CONFIGURATIONS = ROOT / "ops/proxies"
# The listeners that the page's proxies forward to.
EDGE = ["--edge", "127.0.0.1:0", "--edge-tls", "127.0.0.1:0"]


@contextlib.contextmanager
def reserved_address() -> Iterator[str]:
    """Holds a loopback port that refuses connections until a proxy listens there."""
    with socket.socket() as holder:
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{holder.getsockname()[1]}"


def nginx_configuration(stream: str, servers: str) -> str:
    """Returns a whole configuration, with both parts where Debian's has them."""
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    return "\n".join(
        [
            f"load_module {STREAM_MODULE};",
            "user root;" if os.geteuid() == 0 else "",
            "pid pid;",
            "error_log stderr;",
            "events { worker_connections 768; }",
            stream,
            "http {",
            "access_log off;",
            *(f"{kind}_temp_path {kind};" for kind in kinds),
            servers,
            "}",
        ]
    )


def connect(address: str) -> socket.socket:
    host, port = address.split(":")
    return socket.create_connection((host, int(port)))


def is_open(address: str) -> bool:
    with contextlib.suppress(OSError), connect(address):
        return True
    return False


@contextlib.contextmanager
def running(program: str, configuration: str, address: str) -> Iterator[subprocess.Popen[bytes]]:
    """Runs `nginx` or `haproxy`, and enters once the address accepts connections."""
    with tempfile.TemporaryDirectory(prefix="posthouse-proxy-") as home:
        file, log = pathlib.Path(home, "proxy.conf"), pathlib.Path(home, "log")
        file.write_text(configuration)
        options = ["-W", "-db", "-f"] if program == "haproxy" else ["-p", home, "-g", "daemon off;", "-c"]
        with log.open("w") as output:
            process = subprocess.Popen([program, *options, str(file)], stdout=output, stderr=subprocess.STDOUT)
        try:
            if not poll(20, lambda: is_open(address)):
                raise RuntimeError(f"{program} did not start: {log.read_text(errors='replace')[-500:]}")
            yield process
        finally:
            process.terminate()
            try:
                process.wait(5)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()


def shown(name: str) -> str:
    """The code block of the page that has this name in a comment before it."""
    found = re.search(rf"<!-- {name} -->\n```\w+\n(.*?)```", PAGE.read_text(), re.S)
    if not found:
        raise RuntimeError(f"{PAGE} shows no {name}")
    return found.group(1)


def sample(name: str) -> str:
    """The configuration in ops/proxies that has this name."""
    return (CONFIGURATIONS / name).read_text()


class Proxy:
    """The addresses of one of the two proxies."""

    def __init__(self, name: str, addresses: list[str]) -> None:
        self.name = name
        self.tls, self.plain, self.web, self.through = addresses
        if name == "haproxy":
            self.tls = self.web
        self.process: subprocess.Popen[bytes] | None = None

    def _workers(self) -> set[int]:
        assert self.process
        return set(
            map(int, pathlib.Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().split())
        )

    def reload(self) -> set[int]:
        """Reloads as Debian's units do, and returns the ids of the old worker processes."""
        assert self.process
        old = self._workers()
        # HAProxy ignores the signal until it has finished its last reload.
        for _ in range(10):
            self.process.send_signal(signal.SIGUSR2 if self.name == "haproxy" else signal.SIGHUP)
            if poll(2, lambda: self._workers() - old):
                return old
        raise RuntimeError(f"{self.name} did not reload")

    def stop_workers(self, ids: set[int]) -> None:
        """Cuts the connections of old workers, as a time limit for the reload does."""
        for worker in ids & self._workers():
            with contextlib.suppress(ProcessLookupError):
                os.kill(worker, signal.SIGTERM)

    def placed(self, text: str, node: Node, certificate: str) -> str:
        """The same with this test's addresses and files."""
        for port, address in ((5443, self.tls), (443, self.web), (6443, self.through)):
            text = re.sub(rf"\b(bind|listen) :?{port}\b", rf"\1 {address}", text)
        for written, used in (
            ("127.0.0.1:5001", self.plain),
            ("127.0.0.1:8000", node.edge),
            ("127.0.0.1:9443", node.edge_tls),
            ("/etc/posthouse/proxy.pem", certificate),
        ):
            text = text.replace(written, used)
        return text


@contextlib.contextmanager
def started(name: str, node: Node, certificate: str) -> Iterator[Proxy]:
    with contextlib.ExitStack() as stack:
        proxy = Proxy(name, [stack.enter_context(reserved_address()) for _ in range(4)])
        if name == "haproxy":
            text = sample("haproxy.cfg")
        else:
            text = nginx_configuration(sample("nginx-stream.conf"), sample("nginx-http.conf"))
        proxy.process = stack.enter_context(running(name, proxy.placed(text, node, certificate), proxy.plain))
        yield proxy
