"""A disk that hangs: under a preloaded shim, a process's fdatasync does not return while a file exists."""

import pathlib
import subprocess

SHIM = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <unistd.h>
int fdatasync(int fd) {
  static int (*real)(int);
  if (!real) real = (int (*)(int))dlsym(RTLD_NEXT, "fdatasync");
  const char *trigger = getenv("HANG_SYNC_WHILE");
  while (trigger && access(trigger, F_OK) == 0) usleep(10000);
  return real(fd);
}
"""


def environment(folder: pathlib.Path, trigger: pathlib.Path) -> dict[str, str]:
    """Builds the shim in the folder, and returns the variables of a process whose disk hangs while `trigger` exists."""
    shim = folder / "hung-disk.so"
    if not shim.exists():
        command = ["cc", "-shared", "-fPIC", "-xc", "-", "-o", str(shim), "-ldl"]
        subprocess.run(command, input=SHIM, text=True, check=True)
    return {"LD_PRELOAD": str(shim), "HANG_SYNC_WHILE": str(trigger)}
