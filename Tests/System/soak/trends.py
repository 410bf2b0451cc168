r"""Trends in the memory, descriptors and threads of the processes that run throughout a soak.

A restart would hide a leak, so only each process's longest life counts. An hour finds a steady leak of about 13 MiB or
13 descriptors an hour.

Anonymous memory includes the pages that glibc keeps for reuse, so a node can fail this check without a leak. To find a
leak, profile the allocations that are in use, with Debian's libjemalloc2 and libjemalloc-dev:

    mkdir /tmp/heaps
    .venv/bin/python Tests/System/soak --release build/release --minutes 60 --node-env LD_PRELOAD=libjemalloc.so.2 \
      --node-env MALLOC_CONF=prof:true,lg_prof_sample:13,lg_prof_interval:28,prof_prefix:/tmp/heaps/node

Each node writes a profile about twice a minute, whose name has the `pid` of the history's `sample` entries. The
release's programs are stripped, so replace their path with that of the same build before you compare two profiles:

    program=$(realpath .build/release/posthoused)
    sed -i "s| /.*/posthoused\$| $program|" /tmp/heaps/*.heap
    jeprof --text --cum --base=/tmp/heaps/EARLY.heap "$program" /tmp/heaps/LATE.heap | swift demangle --simplified
"""

import itertools
import statistics
from collections.abc import Iterator
from typing import NamedTuple

from history import Entry, History
from plan import MEMBERS, NODES, PEER_NODE

PROCESSES = (*NODES, *(f"{node}-etcd" for node in NODES), PEER_NODE, *MEMBERS)
# In fewer rounds, caches and stored results still grow, and a half of the samples can miss the lowest point of etcd's
# memory, which its garbage collector moves by about 7 MiB.
STEADY_ROUNDS = 12
FEWEST_SAMPLES = 20


class Limit(NamedTuple):
    """The growth that is allowed in a run that reaches a steady state, and in a shorter one."""

    steady: int
    short: int


# Memory is in MiB. The open tables of a database accumulate from one compaction to the next.
LIMITS = {"memory": Limit(4, 32), "descriptors": Limit(4, 16), "tables": Limit(16, 32), "threads": Limit(2, 8)}


def measured_samples(history: History, name: str) -> list[Entry]:
    """Returns the samples of the longest life of a process, without its first third, in which it warms up."""
    lives = itertools.groupby(history.find("sample", name=name), key=lambda sample: sample["pid"])
    longest: list[Entry] = max((list(samples) for _, samples in lives), key=len, default=[])
    return longest[len(longest) // 3 :]


def levels(samples: list[Entry], resource: str) -> tuple[float, float]:
    """Returns the level of each half of the samples. A leak raises it, and a brief backlog does not.

    Memory counts at its lowest, because allocators keep free pages. The fewest descriptors would be those of a cut."""
    values = [sample[resource] for sample in samples]
    halves = (values[: len(values) // 2], values[len(values) // 2 :])
    first, last = (min(half) if resource == "memory" else statistics.quantiles(half)[0] for half in halves)
    return first, last


def is_steady(history: History) -> bool:
    return bool(history.find("plan")[0]["rounds"] >= STEADY_ROUNDS)


def leaks(history: History) -> Iterator[str]:
    """memory, descriptors and threads grow no more than their limits"""
    for name in PROCESSES:
        samples = measured_samples(history, name)
        if len(samples) < FEWEST_SAMPLES:
            yield f"{name} has too few samples"
            continue
        lives = len({sample["pid"] for sample in history.find("sample", name=name)})
        if lives > 1 + len(history.find("phase", name="restart")):
            yield f"{name} restarted unasked"
        for resource, limit in LIMITS.items():
            first, last = levels(samples, resource)
            if last - first > (limit.steady if is_steady(history) else limit.short):
                yield f"{resource} of {name} grew from {first:.1f} to {last:.1f}"


def table(history: History) -> Iterator[str]:
    yield f"{'process':10}{'minutes':>8}{'CPU':>6}" + "".join(resource.rjust(18) for resource in LIMITS)
    for name in PROCESSES:
        samples = measured_samples(history, name)
        if len(samples) >= FEWEST_SAMPLES:
            seconds, cpu = (samples[-1][field] - samples[0][field] for field in ("at", "cpu"))
            columns = ("{:.4g} to {:.4g}".format(*levels(samples, resource)).rjust(18) for resource in LIMITS)
            yield f"{name:10}{seconds / 60:8.1f}{cpu / seconds:6.0%}{''.join(columns)}"
    if not is_steady(history):
        yield "This run is too short for a steady state, so only a fast leak exceeds its limits."


CHECKS = (leaks,)
