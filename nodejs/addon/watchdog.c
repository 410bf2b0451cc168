#include "watchdog.h"

#include <signal.h>
#include <stdbool.h>
#include <time.h>
#include <unistd.h>

static timer_t timer;
static bool has_timer;
static _Atomic int64_t limit_seconds;
static _Atomic bool is_counting;
static void (*node_handler)(int);
static void (*deno_handler)(int, siginfo_t *, void *);

static void expire(union sigval value) {
  static const char text[] = "posthouse: the process exits, because its event loop is blocked after SIGTERM\n";
  ssize_t written __attribute__((unused)) = write(STDERR_FILENO, text, sizeof text - 1);
  // Process 1 would ignore a signal that is raised again.
  _exit(128 + SIGTERM);
}

static void set_timer(int64_t seconds) { timer_settime(timer, 0, &(struct itimerspec){.it_value.tv_sec = seconds}, NULL); }

static void start_counting(void) {
  if (!is_counting) set_timer(limit_seconds);
  is_counting = true;
}

static void handle_signal(int number) {
  start_counting();
  node_handler(number);
}

static void handle_signal_with_info(int number, siginfo_t *info, void *context) {
  start_counting();
  deno_handler(number, info, context);
}

void watchdog_install(void) {
  struct sigevent event = {.sigev_notify = SIGEV_THREAD, .sigev_notify_function = expire};
  if (!has_timer) has_timer = timer_create(CLOCK_MONOTONIC, &event, &timer) == 0;
  struct sigaction action;
  if (!has_timer || sigaction(SIGTERM, NULL, &action) != 0) return;
  // A sandbox's `process` object may have installed no handler.
  if (action.sa_handler == SIG_DFL || action.sa_handler == SIG_IGN || action.sa_handler == handle_signal) return;
  if (action.sa_flags & SA_SIGINFO) {
    // Deno never removes its handler, so it is wrapped only once.
    if (deno_handler) return;
    deno_handler = action.sa_sigaction;
    action.sa_sigaction = handle_signal_with_info;
  } else {
    node_handler = action.sa_handler;
    action.sa_handler = handle_signal;
  }
  sigaction(SIGTERM, &action, NULL);
}

void watchdog_reset(int64_t seconds) {
  limit_seconds = seconds;
  if (has_timer) set_timer(0);
  is_counting = false;
}
