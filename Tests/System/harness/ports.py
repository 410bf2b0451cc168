"""Ports for servers that tests stop and start again."""

import contextlib
import random
import socket

_taken: set[int] = set()


def free_port() -> int:
    """Returns a port below the kernel's range for connections, so that none takes it while its server is down."""
    while True:
        port = random.SystemRandom().randrange(10_000, 32_000)
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            if port not in _taken:
                _taken.add(port)
                return port
