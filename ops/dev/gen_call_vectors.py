#!/usr/bin/env python3
"""Writes docs/specification/vectors.json from fixed inputs. It requires the package `cryptography`."""

import argparse
import json
import sys

from call_vectors import agents, frames, notation, sealing

OUTPUT = notation.REPOSITORY / "docs/specification/vectors.json"
SECTIONS = (
    notation.signatures,
    notation.exports,
    agents.roots,
    agents.agents,
    agents.invalid_credentials,
    agents.queue_keys,
    agents.key_checks,
    agents.call_keys,
    sealing.requests,
    sealing.results,
    sealing.failures,
    sealing.progress,
    sealing.digests,
    agents.records,
    frames.session_frames,
    frames.session_streams,
)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="write nothing, and fail if the file differs")
    arguments = parser.parse_args()
    vectors = {"now": agents.NOW, "queue": agents.QUEUE} | {section.__name__: section() for section in SECTIONS}
    text = json.dumps(vectors, indent=1, default=bytes.hex) + "\n"
    if not arguments.check:
        OUTPUT.write_text(text)
    elif not OUTPUT.exists() or OUTPUT.read_text() != text:
        sys.exit(f"{OUTPUT} is stale: run .venv/bin/python ops/dev/gen_call_vectors.py")


if __name__ == "__main__":
    main()
