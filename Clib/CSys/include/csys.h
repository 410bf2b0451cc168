#pragma once
// System calls that Swift's Glibc module does not show (epoll, accept4, eventfd, statx) or cannot import (function-like macros,
// variadics). Wrappers only, without decisions.
// _GNU_SOURCE is defined in the .c files only: here it would give C structs (fd_set) another shape than in Swift's Glibc
// module, and no file could import both.
#include <stddef.h>
#include <stdint.h>
#include <pthread.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/types.h>

int sys_epoll_create(void);
/// op is EPOLL_CTL_*; data comes back in the event. Returns 0 or -1 with errno.
int sys_epoll_ctl(int ep, int op, int fd, uint32_t events, uint64_t data);
static inline uint64_t sys_event_data(const struct epoll_event *e) { return e->data.u64; }
static inline uint32_t sys_event_mask(const struct epoll_event *e) { return e->events; }
int sys_eventfd(void);

/// Monotonic and wall clocks in nanoseconds.
int64_t sys_monotonic_ns(void);
int64_t sys_wall_ns(void);
/// Waits for a `sem_t` by the monotonic clock. Returns 0, or -1 when the time has passed first.
int sys_semaphore_wait(void *semaphore, int64_t nanoseconds);

/// Names the calling thread as `top -H` shows it: 15 bytes at most.
void sys_name_thread(const char *name);

/// Blocks SIGTERM, SIGINT and SIGHUP in this thread and those it starts from now on.
void sys_signals_block(void);
/// Waits for one of them; returns its number.
int sys_signal_wait(void);
/// 1 when SIGTERM or SIGINT waits to be fetched.
int sys_signal_is_pending(void);
/// Sends SIGTERM to this process.
void sys_signal_terminate(void);
/// Puts /dev/null in the place of standard streams that are closed.
void sys_keep_stream_numbers(void);
/// Tells the kernel to begin writing pages of a file to disk; waits for none, and a failure shows at the next sync.
void sys_begin_writing(int fd, int64_t from, int64_t count);
/// Writes everything; 0, or -1 with errno.
int sys_write_all(int fd, const void *bytes, size_t count);
/// Leaves heap and stacks out of core dumps of this process; 0, or -1 with errno.
int sys_dump_no_memory(void);
/// Blocks of up to `block_bytes` come from a heap, and up to `free_bytes` at the end of each heap stay with the process.
/// A page that went back to the kernel would cost a fault when it is next touched.
void sys_keep_memory(int block_bytes, int free_bytes);
/// Limits glibc to `count` arenas (mallopt(3), M_ARENA_MAX), unless the environment sets a limit.
void sys_limit_arenas(int count);
/// Raises glibc's dynamic thresholds, as any free of such a block does: an arena then keeps up to twice as much free memory
/// (mallopt(3), M_MMAP_THRESHOLD). A program's own thresholds stay in force, so a library may call this function.
/// A user can therefore turn the effect off by setting MALLOC_TRIM_THRESHOLD_.
void sys_expect_blocks(size_t block_bytes);
/// Returns the free pages inside all heaps to the kernel.
void sys_trim_heaps(void);
/// Returns the free pages at the end of the calling thread's heap.
void sys_trim_own_heap(void);
/// A crash ends the process at once, as the kernel does it: the runtime's backtracer prints registers and
/// what they point at, which may be a secret, and delays the restart.
void sys_plain_crashes(void);
/// Ends the process after flushing stdio.
void sys_exit(int code) __attribute__((noreturn));
/// The commit that the program was built from; "" when it is not known.
const char *sys_commit(void);
