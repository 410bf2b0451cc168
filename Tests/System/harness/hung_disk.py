"""A disk that hangs: under a preloaded shim, a process's fdatasync does not return while a file exists."""

import pathlib
import subprocess

SHIM = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <unistd.h>
static void hang(void) {
  const char *trigger = getenv("HANG_DISK_WHILE");
  while (trigger && access(trigger, F_OK) == 0) usleep(10000);
}
ssize_t pwrite(int fd, const void *bytes, size_t count, off_t offset) {
  static ssize_t (*real)(int, const void *, size_t, off_t);
  if (!real) real = (ssize_t (*)(int, const void *, size_t, off_t))dlsym(RTLD_NEXT, "pwrite");
  if (getenv("HANG_WRITES")) hang();
  return real(fd, bytes, count, offset);
}
int fdatasync(int fd) {
  static int (*real)(int);
  if (!real) real = (int (*)(int))dlsym(RTLD_NEXT, "fdatasync");
  hang();
  return real(fd);
}
"""


def environment(folder: pathlib.Path, trigger: pathlib.Path, *, writes: bool = False) -> dict[str, str]:
    """Builds the shim in the folder, and returns the variables of a process whose disk hangs while `trigger` exists.

    With `writes`, unsynced writes hang too, as they do on a frozen file system.
    """
    shim = folder / "hung-disk.so"
    if not shim.exists():
        command = ["cc", "-shared", "-fPIC", "-xc", "-", "-o", str(shim), "-ldl"]
        subprocess.run(command, input=SHIM, text=True, check=True)
    return {"LD_PRELOAD": str(shim), "HANG_DISK_WHILE": str(trigger)} | ({"HANG_WRITES": "1"} if writes else {})
