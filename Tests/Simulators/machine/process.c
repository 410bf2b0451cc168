// The real process that the simulated machines run in.
#include "machine.h"
#define OPENSSL_SUPPRESS_DEPRECATED
#include <openssl/rand.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/// The length of an ECDSA signature depends on its nonce, and each byte takes time on a link. So OpenSSL gets fixed numbers.
static int repeatable_bytes(unsigned char *bytes, int count) {
  static unsigned short state[3];
  for (int at = 0; at < count; at++) bytes[at] = (unsigned char)(nrand48(state) >> 16);
  return 1;
}

void machine_make_repeatable(char **arguments) {
  // A run that ends in a trap has printed all its lines.
  setlinebuf(stdout);
  // A reader that has seen enough must not keep the runs' files from being removed.
  signal(SIGPIPE, SIG_IGN);
  if (getenv("SWIFT_DETERMINISTIC_HASHING")) {
    static const RAND_METHOD method = {.bytes = repeatable_bytes};
    RAND_set_rand_method(&method);
    return;
  }
  setenv("SWIFT_DETERMINISTIC_HASHING", "1", 1);
  // The runtime's backtrace takes seconds, and a planted bug may end in a trap.
  setenv("SWIFT_BACKTRACE", "enable=no", 0);
  // A machine's configuration may prefer key exchanges that take most of a run's time.
  setenv("OPENSSL_CONF", "/dev/null", 1);
  execv("/proc/self/exe", arguments);
  perror("starting again");
  exit(2);
}

int machine_fork(void) { return fork(); }
