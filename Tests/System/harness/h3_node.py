#!/usr/bin/env python3
"""Becomes a posthoused whose plaintext gRPC address leads over HTTP/3: `httpload bridge` listens there in its place.

h3_node.py PROGRAMS FOLDER ARGUMENT...    FOLDER has the certificate, and gets the file `crossed` at the first answer
"""

import os
import re
import subprocess
import sys


def prepare(programs: str, folder: str) -> None:
    """Fills `folder` with links to the programs, and with a `posthoused` that runs this file."""
    for name in os.listdir(programs):
        if name != "posthoused":
            os.symlink(f"{programs}/{name}", f"{folder}/{name}")
    with open(f"{folder}/posthoused", "w", encoding="utf-8") as script:
        script.write(f"#!/bin/sh\nexec '{sys.executable}' -IS '{__file__}' '{programs}' '{folder}' \"$@\"\n")
    os.chmod(f"{folder}/posthoused", 0o755)
    words = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365 -subj /CN=localhost"
    files = ["-addext", "subjectAltName=DNS:localhost", "-keyout", f"{folder}/key.pem", "-out", f"{folder}/cert.pem"]
    subprocess.run([*words.split(), *files], check=True, capture_output=True)


def start_bridge(programs: str, folder: str, place: str) -> None:
    """Copies the node's READY line from standard input, with the address of a bridge that ends with the node."""
    ready = sys.stdin.readline()
    if quic := re.search(r" quic=(\S+)", ready):
        words = [f"{programs}/httpload", "h3", quic[1], f"{folder}/cert.pem", "bridge", place, f"{folder}/crossed"]
        bridge = subprocess.Popen(words, stdout=subprocess.PIPE, text=True)
        assert bridge.stdout
        ready = re.sub(r" grpc=\S+", f" grpc={bridge.stdout.readline().strip()}", ready)
    print(ready, end="", flush=True)


def main() -> None:
    programs, folder, *words = sys.argv[1:]
    for key, flag in (("grpc", "--grpc"), ("tls.cert", "--cert")):
        for at in [at for at, word in enumerate(words) if word.startswith(f"{key}=")]:
            words[at - 1 : at + 1] = [flag, words[at].removeprefix(f"{key}=")]
    # A node with its own certificate or with a predecessor's sockets stays as it is.
    if "--grpc" in words and not {"--cert", "--quic", "--takeover"} & set(words) and "LISTEN_FDS" not in os.environ:
        at = len(words) - words[::-1].index("--grpc")
        place, words[at] = words[at], words[at].rpartition(":")[0] + ":0"
        words += ["--quic", words[at], "--cert", f"{folder}/cert.pem", "--key", f"{folder}/key.pem"]
        reading, writing = os.pipe()
        # Two forks, so that the node has no child but its own.
        if os.fork() == 0:
            if os.fork() == 0:
                os.close(writing)
                os.dup2(reading, 0)
                start_bridge(programs, folder, place)
            os._exit(0)
        os.wait()
        os.dup2(writing, 1)
    os.execv(f"{programs}/posthoused", [f"{programs}/posthoused", *words])


if __name__ == "__main__":
    main()
