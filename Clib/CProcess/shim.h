// Calls that Swift cannot make, because they are variadic or require _GNU_SOURCE.
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

// In glibc since 2.34.
int posix_spawn_file_actions_addclosefrom_np(posix_spawn_file_actions_t *actions, int from);

// POSIX_SPAWN_SETSID.
static const int process_spawn_setsid = 0x80;

// Returns a descriptor that is readable once the process has exited; -1 where the kernel or a sandbox does not offer one.
static inline int process_exit_descriptor(int id) { return (int)syscall(SYS_pidfd_open, id, 0); }

// Has the kernel send SIGKILL to a process group when the other end of this idle pipe closes: fcntl(2), "Managing signals".
static inline int process_kill_group_on_close(int end, int group) {
  return fcntl(end, __F_SETSIG, SIGKILL) || fcntl(end, F_SETOWN, -group) || fcntl(end, F_SETFL, O_ASYNC);
}

// Closes /proc/PID/environ, /proc/PID/mem and ptrace to the user's other processes, and turns core dumps off.
static inline int process_hide_memory(void) { return prctl(PR_SET_DUMPABLE, 0L, 0L, 0L, 0L); }
