#!/usr/bin/env python3
"""Runs the specification's vectors and the fuzzers of Tests/Fuzz/fuzz/Core as WebAssembly, where `Int` has 32 bits.

The module is that of `ops/dev/module ModuleProbe`. A seed makes the same inputs as in the native fuzzer. Each decoder
gets --inputs, from the number --first on, for at most --seconds. --decoder names a single one."""

import argparse
import json
import sys
import time

from harness.node import ROOT, Report, arguments
from harness.wasm_instance import Instance, TrapError

PROBE = ROOT / ".build/module/ModuleProbe.named.wasm"
PLANTED = "planted-narrowing"
BATCH = 500
# An input has at most 64 KiB. More memory is a leak, or trust in a claimed length.
MEMORY_BYTES = 64 << 20


class Probe(Instance):
    def __init__(self) -> None:
        super().__init__(PROBE)
        self.call("start")
        # By decoder: the share of inputs that it has to accept, or its run proves little.
        self.shares = {name: int(share) / 1e6 for name, share in map(str.split, self.printed)}


def check_vectors(report: Report) -> None:
    def failures() -> list[str]:
        probe = Probe()
        probe.answer = json.dumps(vectors).encode()
        return probe.printed if probe.call("vectors", len(probe.answer)) == len(sections) else ["a section is missing"]

    vectors = json.loads((ROOT / "docs/specification/vectors.json").read_bytes())
    sections = [section for section in vectors.values() if isinstance(section, list)]
    found = failures()
    report.check(f"all {sum(map(len, sections))} vectors hold", not found, "; ".join(found))
    vectors["digests"][0]["digest"] = "00"
    report.check("a planted wrong vector is noticed", len(failures()) == len(found) + 1)


def fuzz(decoder: str, seed: int, inputs: range, seconds: int) -> tuple[bool, str]:
    """Returns whether the decoder has passed, and the facts of its run."""
    probe = Probe()
    probe.call("choose", list(probe.shares).index(decoder), seed)
    deadline = time.monotonic() + seconds
    done = accepted = 0
    while (batch := inputs[done : done + BATCH]) and time.monotonic() < deadline:
        try:
            accepted += probe.call("fuzz", batch.start, batch.stop)
        except TrapError as trap:
            replay = f"--decoder {decoder} --seed {seed} --first {probe.call('last_input')} --inputs 1"
            return False, f"TRAP: {trap}; input: {probe.printed[0]}; again: module_probe.py {replay}"
        done += len(batch)
    is_telling = done < 10_000 or accepted >= done * probe.shares[decoder]
    facts = f"{done:,} inputs, {100 * accepted / max(done, 1):.1f} % accepted, {probe.memory_bytes >> 20} MiB"
    return done > 0 and is_telling and probe.memory_bytes <= MEMORY_BYTES, facts


def main(a: argparse.Namespace) -> int:
    report = Report("the core as WebAssembly")
    if not PROBE.exists():
        return report.absent("`ops/dev/module ModuleProbe` has not run")
    decoders = [name for name in Probe().shares if name != PLANTED]
    if not a.decoder:
        check_vectors(report)
        _, facts = fuzz(PLANTED, a.seed, range(1_000_000), 60)
        report.check("a planted overflow of 32 bits is noticed", facts.startswith("TRAP"))
    elif a.decoder not in [*decoders, PLANTED]:
        sys.exit(f"--decoder is one of {', '.join(decoders)}")
    for decoder in [a.decoder] if a.decoder else decoders:
        report.check(decoder, *fuzz(decoder, a.seed, range(a.first, a.first + a.inputs), a.seconds))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main(arguments(__doc__, decoder="", inputs=100_000, first=0, seconds=20, seed=1)))
