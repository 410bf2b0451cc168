#define _GNU_SOURCE
#include "cjanitor.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

// Reads the path from descriptor 0, then waits for its end of file: the kernel closes the other end when the parent exits.
_Noreturn static void run(void) {
  char path[PATH_MAX] = "";
  if (recv(0, path, sizeof path - 1, 0) <= 0) _exit(0);
  // The open file keeps its inode number from being reused.
  int file = open(path, O_PATH | O_NOFOLLOW);
  char byte = 0;
  send(0, &byte, 1, MSG_NOSIGNAL);
  while (recv(0, &byte, 1, 0) < 0 && errno == EINTR) {}
  struct stat watched, present;
  if (fstat(file, &watched) == 0 && lstat(path, &present) == 0 && watched.st_dev == present.st_dev &&
      watched.st_ino == present.st_ino)
    unlink(path);
  _exit(0);
}

// Keeps signals that are meant for the parent, by its group, name or command line, from reaching the janitor.
static void detach(char **argv) {
  static const char name[] = "socket-janitor";
  setsid();
  prctl(PR_SET_NAME, name);
  size_t room = argv[0] ? strlen(argv[0]) : 0;
  for (char **word = argv; *word; word++) memset(*word, 0, strlen(*word));
  if (room) memcpy(argv[0], name, room < sizeof name ? room : sizeof name);
}

int janitor_start(char **argv) {
  int ends[2];
  if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends)) return -1;
  pid_t child = fork();
  if (child == 0) {
    detach(argv);
    // The second fork takes the janitor out of the parent's children, which supervisors kill with it.
    if (fork() != 0) _exit(0);
    // An inherited pipe that stayed open would keep its reader waiting.
    dup2(ends[1], 0);
    closefrom(1);
    run();
  }
  int error = errno;
  close(ends[1]);
  if (child < 0) {
    close(ends[0]);
    errno = error;
    return -1;
  }
  while (waitpid(child, NULL, 0) < 0 && errno == EINTR) {}
  return ends[0];
}

int janitor_watch(int janitor, const char *path) {
  char byte;
  if (send(janitor, path, strlen(path), MSG_NOSIGNAL) < 0) return -1;
  ssize_t got = recv(janitor, &byte, 1, 0);
  if (got == 0) errno = EPIPE;
  return got == 1 ? 0 : -1;
}
