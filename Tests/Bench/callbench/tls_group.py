"""Prints the group of the key exchange that a server picks. usage: tls_group.py HOST:PORT [greets]

It is a program of its own, so that OpenSSL reads the agents' configuration. With `greets`, the server sends a line
before the handshake, as NATS does."""

import contextlib
import socket
import ssl
import sys

GROUPS = {23: "P-256", 24: "P-384", 25: "P-521", 29: "X25519", 0x11EC: "X25519MLKEM768"}
KEY_SHARE = 51


def client_hello() -> bytes:
    outgoing = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        ssl.create_default_context().wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="localhost").do_handshake()
    return outgoing.read()


def group_of(server_hello: bytes) -> str:
    """Reads a ServerHello of TLS 1.3 (RFC 8446, 4.1.3)."""
    # The message's header, the version and the random bytes come before the session's id.
    at = 4 + 2 + 32
    # The cipher suite, the compression method and the length of the extensions follow that id.
    at += 1 + server_hello[at] + 2 + 1 + 2
    while at < len(server_hello):
        kind, length, group = (int.from_bytes(server_hello[start : start + 2]) for start in (at, at + 2, at + 4))
        if kind == KEY_SHARE:
            return GROUPS.get(group, f"group {group}")
        at += 4 + length
    raise SystemExit("the server has not chosen TLS 1.3")


if __name__ == "__main__":
    host, port = sys.argv[1].split(":")
    with socket.create_connection((host, int(port)), timeout=60) as connection, connection.makefile("rb") as incoming:
        if sys.argv[2:] == ["greets"]:
            incoming.readline()
        connection.sendall(client_hello())
        record_header = incoming.read(5)
        print(group_of(incoming.read(int.from_bytes(record_header[3:]))))
