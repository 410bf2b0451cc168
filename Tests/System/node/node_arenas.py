#!/usr/bin/env python3
"""A node's threads share a few of glibc's arenas, each of which keeps free memory. A limit in the environment wins."""

# /// rows
# [node-arenas]
# shows = "a node's threads share a few of the allocator's arenas"
# tier = "ci"
# seconds = 60
# ///

import pathlib
import sys

from harness.node import Node, Report, arguments

# glibc reserves this much address space for each arena but the main one, at a multiple of that size.
ARENA_BYTES = 64 << 20


def count_arenas(pid: int) -> int:
    """Counts the arenas of a fresh process by the unused ends of their address space."""
    count = 1
    for line in pathlib.Path(f"/proc/{pid}/maps").read_text().splitlines():
        addresses, permissions = line.split()[:2]
        start, end = (int(address, 16) for address in addresses.split("-"))
        count += permissions == "---p" and end % ARENA_BYTES == 0 and end - start > ARENA_BYTES // 2
    return count


def main() -> int:
    a = arguments(__doc__)
    r = Report("node arenas")
    for loops, environment, expected in (
        (1, {}, 3),
        (4, {}, 6),
        (1, {"GLIBC_TUNABLES": "glibc.malloc.tcache_count=7"}, 3),
        (1, {"MALLOC_ARENA_MAX": "5"}, 5),
        (1, {"GLIBC_TUNABLES": "glibc.malloc.tcache_count=7:glibc.malloc.arena_max=2"}, 2),
    ):
        with Node(a.bin, extra=["--set", f"loops={loops}"], environment=environment) as node:
            node.create_tenant("acme")
            found = count_arenas(node.pid)
            r.check(f"loops={loops} with {environment} has {expected} arenas", found == expected, f"found {found}")
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
