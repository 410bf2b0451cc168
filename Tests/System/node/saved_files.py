#!/usr/bin/env python3
"""Full disks lose no key, and certificates as people have them: expired, in any order, with an encrypted key, renewed
while the node serves."""

# /// rows
# [saved-files]
# shows = "full disks lose no key; certificates as people have them, renewed"
# tier = "ci"
# seconds = 60
# ///

import os
import pathlib
import pty
import select
import signal
import ssl
import subprocess
import sys
import time

from harness.node import Node, Report, arguments, poll

AUTHORITY = """[ca]
default_ca = x
[x]
database = ca/index
serial = ca/serial
new_certs_dir = ca
default_md = sha256
policy = p
[p]
commonName = supplied
"""


def certify(folder: pathlib.Path, out: str, start: str, end: str) -> None:
    """A self-signed certificate for 127.0.0.1 that holds between two days (YYYYMMDD); leaf.key is its key."""
    if not (folder / "leaf.key").exists():
        (folder / "ca").mkdir()
        (folder / "ca/index").touch()
        (folder / "ca/index.attr").write_text("unique_subject = no\n")
        (folder / "ca/serial").write_text("01\n")
        (folder / "ca.cnf").write_text(AUTHORITY)
        (folder / "names").write_text("subjectAltName = IP:127.0.0.1\n")
        run(
            folder,
            "openssl",
            "req",
            "-newkey",
            "ec",
            "-pkeyopt",
            "ec_paramgen_curve:prime256v1",
            "-nodes",
            "-keyout",
            "leaf.key",
            "-out",
            "leaf.csr",
            "-subj",
            "/CN=localhost",
        )
    run(
        folder,
        "openssl",
        "ca",
        "-batch",
        "-config",
        "ca.cnf",
        "-selfsign",
        "-keyfile",
        "leaf.key",
        "-in",
        "leaf.csr",
        "-notext",
        "-extfile",
        "names",
        "-startdate",
        f"{start}000000Z",
        "-enddate",
        f"{end}000000Z",
        "-out",
        out,
    )


def run(folder: pathlib.Path, *words: str) -> None:
    subprocess.run(words, cwd=folder, check=True, capture_output=True, timeout=30)


def served(address: str) -> bytes:
    """The certificate that a new connection is shown."""
    host, port = address.rsplit(":", 1)
    return ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate((host, int(port)), timeout=10))


def asks_at_terminal(command: list[str], folder: pathlib.Path) -> str:
    """What a program with a terminal of its own says; "asked" when it does not end by itself."""
    pid, terminal = pty.fork()
    if pid == 0:
        os.chdir(folder)
        os.execv(command[0], command)
    said = b""
    deadline = time.monotonic() + 10
    while time.monotonic() < deadline:
        if not select.select([terminal], [], [], 0.2)[0]:
            continue
        try:
            said += os.read(terminal, 4096)
        except OSError:
            os.waitpid(pid, 0)
            return said.decode(errors="replace")
    os.kill(pid, signal.SIGKILL)
    os.waitpid(pid, 0)
    return "asked"


def lost_output(report: Report, node: Node) -> None:
    """Secrets that cannot be written: the disk is full, or the output is closed."""
    program = [str(node.programs / "posthouse")]
    where = ["--admin-socket", node.admin]
    for place, how in (("/dev/full", "a full disk"), ("-", "closed output")):
        for words, undone in (
            (["tenant", "create", "acme", "-o", "json"], "deleted again"),
            (["key", "create", "old"], "revoked again"),
            (["admin", "token"], "revoked again"),
            (["tenant", "ls"], "could not be written"),
        ):
            line = f'exec "$@" {">&-" if place == "-" else "> " + place}'
            done = subprocess.run(
                ["sh", "-c", line, "sh", *program, *words, *where], stderr=subprocess.PIPE, text=True, timeout=30
            )
            report.check(
                f"{how}: {' '.join(words[:2])}",
                done.returncode == 1 and undone in done.stderr,
                f"exit {done.returncode}: {done.stderr}",
            )
    names = node.posthouse("key", "create", "old", "-o", "name")
    report.check("-o name shows the key on stderr", "sk_live_" in names.stderr and "sk_live_" not in names.stdout)


def certificates(report: Report, node: Node, folder: pathlib.Path) -> None:
    """Renewals while the node serves: a good one is taken, and what is worse than the old one is not."""
    cert, first = folder / "cert.pem", served(node.grpc_tls)

    def renew(saved: bytes, *said: str) -> bytes:
        """Puts a file in place, sends SIGHUP, and waits until the log says so."""
        before = len(node.log())
        cert.write_bytes(saved)
        os.kill(node.pid, signal.SIGHUP)
        told = poll(10, lambda: all(word in node.log()[before:] for word in said))
        report.check(f"renewal: {said[-1]}", told, "" if told else node.log()[before:])
        return served(node.grpc_tls)

    certify(folder, "new.pem", "20200101", "21000101")
    certify(folder, "old.pem", "20200101", "20200201")
    text = (folder / "new.pem").read_bytes()
    report.check(
        "an expired certificate leaves the one that holds",
        renew((folder / "old.pem").read_bytes(), "stays as it was", "expired on 2020-02-01") == first,
    )
    report.check("so does a damaged one", renew(text[:300], "stays as it was", "cut off") == first)
    marked = b"\xef\xbb\xbf" + text.replace(b"\n", b"\r\n")
    report.check(
        "one saved on Windows is taken",
        renew(marked, "certificate reloaded") == ssl.PEM_cert_to_DER_cert(text.decode()),
    )


def before_start(report: Report, programs: pathlib.Path, folder: pathlib.Path) -> None:
    """`posthoused --check` says what a start would meet."""

    def check(certificate: str, key: str) -> list[str]:
        return [
            str(programs / "posthoused"),
            "--check",
            "--data",
            "none",
            "--grpc-tls",
            "127.0.0.1:1",
            "--cert",
            certificate,
            "--key",
            key,
        ]

    ended = subprocess.run(check("old.pem", "leaf.key"), cwd=folder, capture_output=True, text=True, timeout=30)
    report.check(
        "--check refuses an expired certificate",
        ended.returncode == 2 and "old.pem" in ended.stderr and "expired on 2020-02-01" in ended.stderr,
        ended.stderr,
    )
    run(folder, "openssl", "pkey", "-in", "leaf.key", "-aes256", "-passout", "pass:x", "-out", "locked.key")
    said = asks_at_terminal(check("new.pem", "locked.key"), folder)
    report.check(
        "an encrypted key is refused, not asked about", "locked.key: the private key is encrypted" in said, said
    )


def main() -> int:
    a = arguments(__doc__)
    report = Report("saved-files")
    node = Node(a.bin, keep=a.keep, extra=["--grpc-tls", "127.0.0.1:0", "--cert", "cert.pem", "--key", "leaf.key"])
    folder = pathlib.Path(node.home)
    certify(folder, "cert.pem", "20200101", "20990101")
    with node:
        node.create_tenant("old")
        lost_output(report, node)
        certificates(report, node, folder)
        before_start(report, node.programs, folder)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
