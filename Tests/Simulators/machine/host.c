// The facts of the real host that a simulated machine must not see. They differ between two runs, and a node sends some of them
// in its status. One more byte in a message takes more time on a slow link, which changes the rest of the run.

// With `_FORTIFY_SOURCE`, the C library's header defines `open`, and this file could not define it again.
#undef _FORTIFY_SOURCE
#include "shared.h"
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#define MEMORY_BYTES (16L << 30)

static bool is_simulated(void) { return current_machine() >= 0; }

static int report_no_file(void) {
  errno = ENOENT;
  return -1;
}

/// These files have the real process's memory, the limits of its control group, and an installed node's settings.
static bool describes_host(const char *path) {
  static const char *const prefixes[] = {"/proc/self/statm", "/proc/self/cgroup", "/sys/", "/etc/posthouse/"};
  for (size_t at = 0; at < sizeof prefixes / sizeof *prefixes; at++)
    if (strncmp(path, prefixes[at], strlen(prefixes[at])) == 0) return true;
  return false;
}

/// This function replaces the C library's. Swift calls `open` from its runtime library, which `--wrap` does not reach.
int open(const char *path, int flags, ...) {
  if (is_simulated() && describes_host(path)) return report_no_file();
  bool creates = (flags & O_CREAT) || (flags & O_TMPFILE) == O_TMPFILE;
  va_list rest;
  va_start(rest, flags);
  mode_t mode = creates ? va_arg(rest, mode_t) : 0;
  va_end(rest);
  return openat(AT_FDCWD, path, flags, mode);
}

/// A simulated machine has no other programs. A node would report an etcd that it finds on the host.
int __real_access(const char *, int);
int __wrap_access(const char *path, int mode) {
  return is_simulated() && mode == X_OK ? report_no_file() : __real_access(path, mode);
}

/// A file takes no space. Its real blocks depend on the file system, and on RocksDB's threads.
int __real_stat(const char *, struct stat *);
int __wrap_stat(const char *path, struct stat *facts) {
  int result = __real_stat(path, facts);
  if (is_simulated() && result == 0) facts->st_blocks = 0;
  return result;
}

long __real_sysconf(int);
long __wrap_sysconf(int name) {
  return is_simulated() && name == _SC_PHYS_PAGES ? MEMORY_BYTES / __real_sysconf(_SC_PAGESIZE) : __real_sysconf(name);
}

/// A node would schedule the trims of its heaps by the real processor time.
int __real_getrusage(int, struct rusage *);
int __wrap_getrusage(int who, struct rusage *usage) {
  if (!is_simulated()) return __real_getrusage(who, usage);
  *usage = (struct rusage){0};
  return 0;
}
