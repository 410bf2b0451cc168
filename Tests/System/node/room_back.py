#!/usr/bin/env python3
"""The log of the node cannot be written for want of room or of quota, or because the file system has become
read-only, twice with nothing written between; a preloaded shim says so to every write of it. Writes are refused
with a sentence, reads go on, and when the disk takes writes again the same process writes on. Nothing that was
answered is gone after kill -9."""

# /// rows
# [room-back]
# shows = "no room, no quota: refuse, read on, write on in the same process"
# seconds = 60
# ///

import os
import shutil
import subprocess
import sys
import tempfile

import grpc
from harness.admin import Admin
from harness.node import Node, Report, arguments, poll

SHIM = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
/* The number in the file $FAIL_WITH, while that exists. */
static int failure(void) {
  char text[8] = {0};
  int file = open(getenv("FAIL_WITH"), O_RDONLY | O_CLOEXEC);
  if (file < 0) return 0;
  ssize_t n = read(file, text, sizeof text - 1);
  close(file);
  return n > 0 ? atoi(text) : 0;
}
static int is_log(int fd) {
  char link[64], path[4096];
  snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  ssize_t n = readlink(link, path, sizeof path - 1);
  if (n <= 4) return 0;
  path[n] = 0;
  return strcmp(path + n - 4, ".log") == 0 && strstr(path, "/log/") != NULL;
}
ssize_t pwrite(int fd, const void *bytes, size_t count, off_t at) {
  static ssize_t (*real)(int, const void *, size_t, off_t);
  if (!real) real = (ssize_t (*)(int, const void *, size_t, off_t))dlsym(RTLD_NEXT, "pwrite");
  int error = is_log(fd) ? failure() : 0;
  if (error) {
    errno = error;
    return -1;
  }
  return real(fd, bytes, count, at);
}
"""
TROUBLES = {"no space": 28, "no quota": 122, "a read-only file system": 30}


def build(folder: str) -> str | None:
    compiler = shutil.which("cc") or shutil.which("gcc") or shutil.which("clang")
    if not compiler:
        return None
    source, shim = os.path.join(folder, "shim.c"), os.path.join(folder, "shim.so")
    with open(source, "w") as file:
        file.write(SHIM)
    subprocess.run([compiler, "-shared", "-fPIC", "-O1", "-o", shim, source, "-ldl"], check=True)
    return shim


def create(admin: Admin, tenant: str) -> tuple[str, str]:
    """(key, '') or ('', the refusal)."""
    try:
        return admin.create(tenant), ""
    except grpc.RpcError as error:
        return "", f"{error.code().name}: {error.details()}"


def outage(report: Report, node: Node, what: str, number: int, keys: dict[str, str]) -> None:
    """One time without room: refused, read on, recovered."""
    label = f"{what}, time {number}"
    trigger = node.environment["FAIL_WITH"]
    name = f"t{len(keys)}"
    with Admin(node) as admin:
        with open(trigger, "w") as file:
            file.write(str(TROUBLES[what]))
        _, refusal = create(admin, f"{name}-full")
        report.check(f"{label}: a write is refused with a sentence", refusal.startswith("UNAVAILABLE"), refusal)
        status = node.get("/v1/usage", key=next(iter(keys.values())))[0]
        report.check(f"{label}: reads go on", status == 200, status)
        ready = poll(5, lambda: node.get("/readyz")[0] == 503)
        report.check(f"{label}: /readyz says why", ready and "disk" in node.get("/readyz")[1], node.get("/readyz"))
        os.unlink(trigger)
        key = poll(12, lambda: create(admin, name)[0], interval=0.2)
        report.check(f"{label}: it writes on by itself", key and node.running(), node.log()[-400:])
        if key:
            keys[name] = key


def main() -> int:
    a = arguments(__doc__)
    report = Report("room back")
    folder = tempfile.mkdtemp(prefix="posthouse-room-")
    try:
        shim = build(folder)
        if not shim:
            return report.absent("there is no C compiler")
        for what in TROUBLES:
            environment = {"LD_PRELOAD": shim, "FAIL_WITH": os.path.join(folder, "fail")}
            with Node(a.bin, keep=a.keep, environment=environment) as node:
                keys = {"first": node.create_tenant("first")}
                # Nothing of this run is in memory then.
                node.terminate()
                node.start()
                for number in (1, 2):
                    outage(report, node, what, number, keys)
                node.kill9()
                node.start()
                lost = [name for name, key in keys.items() if node.call("POST", "/v1/tokens", {}, key)[0] >= 300]
                report.check(f"{what}: all that was answered is there after kill -9", not lost, lost)
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
