#!/usr/bin/env python3
"""Programs get their arguments under a preloaded library. A node ignores agents' variables and starts in a new home."""

# /// rows
# [environment]
# shows = "arguments under a preloaded library; nodes ignore agents' variables"
# tier = "ci"
# pages = true
# seconds = 60
# ///

import os
import pathlib
import re
import subprocess
import sys
import tempfile

from harness.node import Report, arguments

ROOT = pathlib.Path(__file__).resolve().parents[3]
# A new variable moves `environ` off the stack. Like libfaketime, this library sets one as soon as it is called or
# initialised. Its constructor runs after that of a shared Swift runtime, which calls `fopen`.
PRELOADED = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
__attribute__((constructor)) static void begin(void) { setenv("SET_BY_A_LIBRARY", "1", 0); }
FILE *fopen(const char *path, const char *mode) {
  begin();
  FILE *(*next)(const char *, const char *) = dlsym(RTLD_NEXT, "fopen");
  return next(path, mode);
}
"""


def run(line: list[str], variables: dict[str, str]) -> subprocess.CompletedProcess[str]:
    environment = {"PATH": os.environ["PATH"], **variables}
    return subprocess.run(line, env=environment, capture_output=True, text=True, timeout=30, check=False)


def preloaded(report: Report, programs: str, folder: str) -> None:
    library = f"{folder}/preloaded.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-xc", "-", "-o", library], input=PRELOADED, text=True, check=True)
    # A daemon that loses its arguments stops at an invalid setting, and does not serve on its defaults.
    variables = {"HOME": folder, "POSTHOUSE_LOOPS": "invalid", "AGENTANYCAST_ENABLE_MDNS": "invalid"}
    for name in ("posthoused", "posthouse", "agentanycastd"):
        line = [f"{programs}/{name}", "--version"]
        plain = run(line, variables)
        loaded = run(line, {**variables, "LD_PRELOAD": library})
        is_same = loaded.returncode == 0 and loaded.stdout == plain.stdout
        report.check(f"{name} reads its arguments", is_same, (loaded.stdout + loaded.stderr)[:80])


def agents_variables(report: Report, programs: str, folder: str) -> None:
    reference = (ROOT / "docs/reference/variables.md").read_text()
    page = reference.partition("## The command line")[0]
    names = re.findall(r"^\| `(POSTHOUSE_\w+)`", page, re.MULTILINE)
    report.check("the reference lists the variables", "POSTHOUSE_URL" in names)
    known = re.search(r"otherVariables = \[(.*?)\]", (ROOT / "Base/Settings/NodeSettings.swift").read_text(), re.DOTALL)
    missing = [name for name in re.findall(r"\w+", known[1]) if f"`{name}`" not in reference]
    report.check("it has every variable that a node leaves to others", not missing, missing or "")
    line = [f"{programs}/posthouse", "config", "show", "--origin"]
    plain = run(line, {"HOME": folder})
    shared = run(line, {"HOME": folder, **dict.fromkeys(names, "false")})
    report.check("they change no setting of a node", shared.returncode == 0 and shared.stdout == plain.stdout)
    report.check("and cause no warning", shared.stderr == plain.stderr, shared.stderr[:200])


def new_account(report: Report, programs: str, folder: str) -> None:
    # Root's data is not in its home, and in a user namespace root has another id.
    user = ["unshare", "--user"] if os.geteuid() == 0 else []
    if run([*user, "true"], {}).returncode:
        report.skip_part("a new account (user namespaces are not allowed)")
        return
    flags = ["--config=/dev/null", "--grpc=127.0.0.1:0", "--http=127.0.0.1:0", "--registry=off"]
    variables = {"PATH": os.environ["PATH"], "HOME": folder}
    with subprocess.Popen([*user, f"{programs}/posthoused", *flags], env=variables, stdout=subprocess.PIPE) as node:
        ready = node.stdout.readline().decode()
        node.kill()
    report.check("a node starts in an empty home", f"admin={folder}/.local/share/posthouse/" in ready, ready)


def main() -> int:
    programs = arguments(__doc__).bin
    report = Report("environment")
    with tempfile.TemporaryDirectory() as folder:
        preloaded(report, programs, folder)
        agents_variables(report, programs, folder)
        new_account(report, programs, folder)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
