#!/usr/bin/env python3
"""Drives the transport with a published gRPC implementation and with clients that misbehave.

grpc_interop.py [--bin DIRECTORY | --peer PROGRAM] [--only PREFIX] [--verbose]

Needs grpcio, grpcio-tools, grpcio-health-checking, grpcio-reflection. Prints PASS or FAIL per case,
exits 0 when every case passed.
"""

# /// rows
# [grpc-interop]
# shows = "standard gRPC interop cases from grpcio"
# programs = ["grpcpeer"]
# seconds = 240
# ///
import argparse
import os
import subprocess
import sys
import tempfile
import time
import traceback

from harness.grpc_cases import CASES, ROOT, Peer, World, certificate, equal, stubs


def main():
    arguments = argparse.ArgumentParser(description=__doc__)
    arguments.add_argument("--bin", default=os.path.join(ROOT, ".build", "release"))
    arguments.add_argument("--counts", choices=["ci", "proof"], default="ci")
    arguments.add_argument("--peer", help="the program; else grpcpeer in --bin")
    arguments.add_argument("--only", default="")
    arguments.add_argument("--verbose", action="store_true")
    options = arguments.parse_args()
    failures = 0
    with tempfile.TemporaryDirectory() as directory:
        messages, services = stubs(directory)
        cert, key = certificate(directory)
        program = options.peer or os.path.join(options.bin, "grpcpeer")
        peer = Peer(program, cert, key, os.path.join(directory, "grpc.sock"))
        try:
            world = World(peer, messages, services)
            for run in CASES:
                if not run.__name__.startswith(options.only):
                    continue
                began = time.monotonic()
                try:
                    run(world)
                    print(f"PASS {run.__name__} ({time.monotonic() - began:.2f} s)")
                except Exception as error:  # every failure is told, the rest goes on
                    failures += 1
                    print(f"FAIL {run.__name__}: {type(error).__name__}: {error}")
                    if options.verbose:
                        traceback.print_exc()
                sys.stdout.flush()
                if peer.process.poll() is not None:
                    print(f"FAIL the peer ended with {peer.process.returncode}")
                    failures += 1
                    break
            if peer.process.poll() is None:
                peer.process.stdin.close()
                try:
                    equal(peer.process.wait(timeout=15), 0, "exit code of the peer")
                except (AssertionError, subprocess.TimeoutExpired) as error:
                    print(f"FAIL ending: {error}")
                    failures += 1
        finally:
            if peer.process.poll() is None:
                peer.process.kill()
    print("PASS all" if failures == 0 else f"FAIL {failures} cases")
    sys.stdout.flush()
    # grpcio's threads of cancelled calls would hold the interpreter.
    os._exit(0 if failures == 0 else 1)


if __name__ == "__main__":
    main()
