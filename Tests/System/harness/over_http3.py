#!/usr/bin/env python3
"""Runs a test with nodes whose gRPC address leads over HTTP/3: `over_http3.py COMMAND... --bin FOLDER`."""

import os
import subprocess
import sys
import tempfile

import h3_node


def main() -> int:
    *command, programs = sys.argv[1:]
    with tempfile.TemporaryDirectory(prefix="h3-") as folder:
        h3_node.prepare(os.path.realpath(programs), folder)
        status = subprocess.run([*command, folder], env=os.environ | {"POSTHOUSE_TEST_HTTP3": "1"}).returncode
        if status == 0 and not os.path.exists(f"{folder}/crossed"):
            print("FAIL HTTP/3: no call crossed to HTTP/3")
            return 1
        return status


if __name__ == "__main__":
    sys.exit(main())
