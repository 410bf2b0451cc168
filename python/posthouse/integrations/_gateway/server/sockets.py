"""The listening socket, and the limit of open files."""

from __future__ import annotations

import contextlib
import ctypes
import os
import socket
import struct
import sys

BACKLOG = 2048
# The option's number in Linux's asm-generic/socket.h. Python has no name for it.
SO_ATTACH_FILTER = 26
# A classic BPF program: load the flags of the TCP header, drop the packet if SYN is set, and else keep it.
_DROP_SYN = ((0x30, 0, 0, 13), (0x45, 0, 1, 0x02), (0x06, 0, 0, 0), (0x06, 0, 0, 0xFFFFFFFF))


def authority(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def listen(host: str, port: int) -> socket.socket:
    """The address ``::`` accepts IPv4 too. A name stands for its first address, of IPv4 if it has one."""
    try:
        family, *_, address = min(socket.getaddrinfo(host, port, type=socket.SOCK_STREAM), key=lambda found: found[0])
        is_dual = address[0] == "::" and socket.has_dualstack_ipv6()
        listener = socket.create_server(address, family=family, backlog=BACKLOG, dualstack_ipv6=is_dual)
    except (socket.gaierror, UnicodeError):
        raise OSError(f"cannot listen on {authority(host, port)}: the host has no address") from None
    except OSError as error:
        raise OSError(f"cannot listen on {authority(host, port)}: {os.strerror(error.errno or 0)}") from None
    listener.setblocking(False)
    return listener


def defer_new_connections(listener: socket.socket) -> None:
    """Makes Linux ignore new clients, while it completes the handshakes that have begun.

    Closing a listener resets the connections that it has not accepted, and a proxy cannot repeat a POST that it has
    sent on one. An ignored client tries again after a second and is refused, which a proxy can always retry."""
    if sys.platform == "linux":
        program = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in _DROP_SYN))
        reference = struct.pack("HP", len(_DROP_SYN), ctypes.addressof(program))
        with contextlib.suppress(OSError):
            listener.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, reference)


def raise_file_limit(wanted: int) -> int:
    """Returns how many of the wanted files the process may open."""
    if sys.platform != "win32":
        import resource

        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        if hard != resource.RLIM_INFINITY:
            wanted = min(wanted, hard)
        if soft != resource.RLIM_INFINITY and soft < wanted:
            try:
                resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
            except (OSError, ValueError):
                return soft
    return wanted
