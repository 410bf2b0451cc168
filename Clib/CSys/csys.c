#ifndef _GNU_SOURCE
#define _GNU_SOURCE 1
#endif
#include "csys.h"
#include <errno.h>
#include <malloc.h>
#include <fcntl.h>
#include <semaphore.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>
#include <time.h>

int sys_epoll_create(void) { return epoll_create1(EPOLL_CLOEXEC); }

int sys_epoll_ctl(int ep, int op, int fd, uint32_t events, uint64_t data) {
  struct epoll_event e = {.events = events, .data.u64 = data};
  return epoll_ctl(ep, op, fd, &e);
}

int sys_eventfd(void) { return eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC); }

static int64_t clock_ns(clockid_t id) {
  struct timespec t;
  clock_gettime(id, &t);
  return (int64_t)t.tv_sec * 1000000000LL + t.tv_nsec;
}

int64_t sys_monotonic_ns(void) { return clock_ns(CLOCK_MONOTONIC); }
int64_t sys_wall_ns(void) { return clock_ns(CLOCK_REALTIME); }

// There only under the thread sanitizer, which does not know that sem_clockwait synchronizes.
extern void __tsan_acquire(void *) __attribute__((weak));

int sys_semaphore_wait(void *semaphore, int64_t nanoseconds) {
  int64_t end = sys_monotonic_ns() + nanoseconds;
  struct timespec until = {.tv_sec = end / 1000000000, .tv_nsec = end % 1000000000};
  while (sem_clockwait(semaphore, CLOCK_MONOTONIC, &until) != 0) {
    if (errno != EINTR) return -1;
  }
  if (__tsan_acquire) __tsan_acquire(semaphore);
  return 0;
}

void sys_name_thread(const char *name) { pthread_setname_np(pthread_self(), name); }

static sigset_t ending_signals(void) {
  sigset_t s;
  sigemptyset(&s);
  sigaddset(&s, SIGTERM);
  sigaddset(&s, SIGINT);
  sigaddset(&s, SIGHUP);
  return s;
}

void sys_signals_block(void) {
  sigset_t s = ending_signals();
  pthread_sigmask(SIG_BLOCK, &s, NULL);
}

int sys_signal_wait(void) {
  sigset_t s = ending_signals();
  int number = 0;
  while (sigwait(&s, &number) != 0) {
  }
  return number;
}

int sys_signal_is_pending(void) {
  sigset_t s;
  return sigpending(&s) == 0 && (sigismember(&s, SIGTERM) == 1 || sigismember(&s, SIGINT) == 1);
}

void sys_signal_terminate(void) { kill(getpid(), SIGTERM); }

void sys_keep_stream_numbers(void) {
  for (int fd = 0; fd < 3; fd++) {
    if (fcntl(fd, F_GETFD) >= 0 || errno != EBADF) continue;
    // The lowest free number is the one that is missing; reading or writing the wrong way fails, as on a closed one.
    if (open("/dev/null", fd == 0 ? O_WRONLY : O_RDONLY) < 0) return;
  }
}

int sys_write_all(int fd, const void *bytes, size_t count) {
  const char *p = bytes;
  while (count > 0) {
    ssize_t n = write(fd, p, count);
    if (n < 0 && errno == EINTR) continue;
    if (n <= 0) return -1;
    p += n;
    count -= (size_t)n;
  }
  return 0;
}

// glibc's default.
#define SMALL_TRIM_THRESHOLD (128 << 10)
static int trim_threshold = SMALL_TRIM_THRESHOLD;

void sys_keep_memory(int block_bytes, int free_bytes) {
  trim_threshold = free_bytes;
  mallopt(M_MMAP_THRESHOLD, block_bytes);
  mallopt(M_TRIM_THRESHOLD, free_bytes);
  mallopt(M_TOP_PAD, 1 << 20);
}

void sys_limit_arenas(int count) {
  const char *tunables = getenv("GLIBC_TUNABLES");
  if (getenv("MALLOC_ARENA_MAX") || (tunables && strstr(tunables, "glibc.malloc.arena_max="))) return;
  mallopt(M_ARENA_MAX, count);
}

void sys_expect_blocks(size_t block_bytes) {
  void *volatile block = malloc(block_bytes);
  free(block);
}

void sys_trim_heaps(void) { malloc_trim(0); }

void sys_trim_own_heap(void) {
  // malloc_trim skips the end of a thread's arena. Only a free of 64 KiB or more shrinks it.
  mallopt(M_TRIM_THRESHOLD, SMALL_TRIM_THRESHOLD);
  void *volatile block = malloc(64 << 10);
  free(block);
  mallopt(M_TRIM_THRESHOLD, trim_threshold);
}

int sys_dump_no_memory(void) {
  // Bit 4: ELF headers, which tell a debugger the build. The bits of anonymous memory stay off.
  static const char filter[] = "0x10";
  int fd = open("/proc/self/coredump_filter", O_WRONLY | O_CLOEXEC);
  if (fd < 0) return -1;
  int failed = write(fd, filter, sizeof filter - 1) < 0 ? -1 : 0;
  close(fd);
  return failed;
}

void sys_plain_crashes(void) {
  static const int crashes[] = {SIGQUIT, SIGILL, SIGTRAP, SIGABRT, SIGBUS, SIGFPE, SIGSEGV};
  for (size_t i = 0; i < sizeof crashes / sizeof *crashes; i++) signal(crashes[i], SIG_DFL);
}

void sys_exit(int code) { exit(code); }

void sys_begin_writing(int fd, int64_t from, int64_t count) {
  (void)sync_file_range(fd, from, count, SYNC_FILE_RANGE_WRITE);
}

// Weak: CCommit defines it, and libraries and tests do not link that.
extern const char posthouse_commit[] __attribute__((weak));

const char *sys_commit(void) { return posthouse_commit ? posthouse_commit : ""; }
