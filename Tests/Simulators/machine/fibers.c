// Threads as fibers, and the clock. The fiber with the earliest time runs until it waits.
// The checked longjmp refuses a jump to another stack.
#undef _FORTIFY_SOURCE
#include "shared.h"
#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <ucontext.h>
#include <unistd.h>

#define STACK_BYTES (1 << 20)
#define MOST_FIBERS 1024
/// The processor time of a thread between two waits, apart from its sockets.
#define TURN_COST (80 * MICROSECONDS)
/// The clocks at the start: an hour of uptime, and 2027-01-01.
#define FIRST_MONOTONIC (3600 * SECOND)
#define WALL_OFFSET (1798761600 * SECOND - FIRST_MONOTONIC)

struct fiber {
  /// The fiber's beginning, and the place where it waits. `swapcontext` would make a system call at each change.
  ucontext_t context;
  jmp_buf place;
  machine_work work;
  void *argument, *stack;
  const void *awaited;
  int64_t due;
  uint64_t number;
  int machine;
  /// Some threads are always late, as on a busy machine: many races need one that is.
  bool is_slow;
  bool has_begun, was_woken, has_ended;
};

static __thread struct fiber *running;
static jmp_buf scheduler;
static struct fiber *fibers[MOST_FIBERS];
static int fiber_count, lock_waiters;
static uint64_t fibers_made, schedule_state, bytes_state, digest;
static int64_t now = FIRST_MONOTONIC, clock_offsets[MACHINES];
static bool is_paused[MACHINES];
static pid_t thread_id;

void *zeroed(size_t bytes) {
  void *made = calloc(1, bytes);
  if (!made) abort();
  return made;
}

// MARK: random numbers

static uint64_t splitmix(uint64_t *state) {
  uint64_t z = *state += 0x9e3779b97f4a7c15;
  z = (z ^ z >> 30) * 0xbf58476d1ce4e5b9;
  z = (z ^ z >> 27) * 0x94d049bb133111eb;
  return z ^ z >> 31;
}

int64_t draw(int64_t bound) { return bound > 1 ? (int64_t)(splitmix(&schedule_state) % (uint64_t)bound) : 0; }
/// The time in which a delay of over 40 ms was under way anywhere, up to the end of the last such delay.
static int64_t spike_time, spike_end;

int64_t draw_delay(int64_t usual) {
  int64_t delay = 1 + draw(draw(50) ? usual : 30 * usual);
  if (delay > 40 * MILLISECONDS && now + delay > spike_end) {
    spike_time += now + delay - (spike_end > now ? spike_end : now);
    spike_end = now + delay;
  }
  return delay;
}

int64_t machine_spike_time(void) { return spike_time - (spike_end > now ? spike_end - now : 0); }

static void fill(unsigned char *to, size_t count) {
  for (size_t i = 0; i < count; i++) to[i] = (unsigned char)splitmix(&bytes_state);
}

int __real_RAND_bytes(unsigned char *, int);
int __wrap_RAND_bytes(unsigned char *to, int count) {
  if (!running) return __real_RAND_bytes(to, count);
  fill(to, (size_t)count);
  return 1;
}

/// This function replaces the C library's, as Swift's runtime draws its random numbers through it.
long syscall(long number, ...) {
  long argument[6];
  va_list list;
  va_start(list, number);
  for (int i = 0; i < 6; i++) argument[i] = va_arg(list, long);
  va_end(list);
  if (running && number == SYS_getrandom) {
    fill((void *)argument[0], (size_t)argument[1]);
    return argument[1];
  }
  static long (*real)(long, ...);
  if (!real) real = dlsym(RTLD_NEXT, "syscall");
  return real(number, argument[0], argument[1], argument[2], argument[3], argument[4], argument[5]);
}

// MARK: slow processors

static int processor_shares[MACHINES];
/// No fiber of the machine runs before this time.
static int64_t busy_until[MACHINES];

void machine_set_processor(int machine, int thousandths) { processor_shares[machine] = thousandths; }

void charge(int64_t nanoseconds) {
  int machine = running->machine;
  if (!processor_shares[machine]) return;
  if (busy_until[machine] < now) busy_until[machine] = now;
  busy_until[machine] += nanoseconds * 1000 / processor_shares[machine];
}

void await_processor(void) {
  if (busy_until[running->machine] > now) machine_sleep(0);
}

static int64_t start_of(const struct fiber *fiber) {
  return fiber->due > busy_until[fiber->machine] ? fiber->due : busy_until[fiber->machine];
}

/// On a busy machine, the fiber that has waited longest runs first.
static bool precedes(const struct fiber *one, const struct fiber *other) {
  return start_of(one) == start_of(other) ? one->due < other->due : start_of(one) < start_of(other);
}

// MARK: the scheduler

int current_machine(void) { return running ? running->machine : -1; }
int64_t current_time(void) { return now; }
int64_t machine_elapsed(void) { return now - FIRST_MONOTONIC; }
uint64_t machine_digest(void) { return digest; }
void add_to_digest(uint64_t value) { digest = (digest ^ value) * 0x100000001b3; }
void machine_pause(int machine, bool paused) { is_paused[machine] = paused; }
void machine_set_clock_offset(int machine, int64_t nanoseconds) { clock_offsets[machine] = nanoseconds; }

bool wait_for(const void *address, int64_t until) {
  struct fiber *self = running;
  int kept = errno;
  self->awaited = address;
  self->due = until;
  self->was_woken = false;
  if (!_setjmp(self->place)) _longjmp(scheduler, 1);
  self->awaited = NULL;
  errno = kept;
  return self->was_woken;
}

void wake(const void *address) {
  for (int i = 0; i < fiber_count; i++) {
    struct fiber *one = fibers[i];
    if (one->awaited != address || one->was_woken) continue;
    one->was_woken = true;
    int64_t due = now + (one->is_slow ? draw(3 * MILLISECONDS) : draw_delay(60 * MICROSECONDS));
    if (due < one->due) one->due = due;
  }
}

void machine_sleep(int64_t nanoseconds) { wait_for(NULL, now + nanoseconds); }
void preempt(void) {
  if (draw(16) == 0) machine_sleep(draw_delay(200 * MICROSECONDS));
}

static void enter(void) {
  running->work(running->argument);
  running->has_ended = true;
  wake(running);
  _longjmp(scheduler, 1);
}

static void run_until_it_waits(struct fiber *fiber) {
  running = fiber;
  charge(TURN_COST);
  if (!_setjmp(scheduler)) {
    if (fiber->has_begun) _longjmp(fiber->place, 1);
    fiber->has_begun = true;
    setcontext(&fiber->context);
  }
  running = NULL;
}

static struct fiber *make_fiber(int machine, machine_work work, void *argument) {
  struct fiber *made = zeroed(sizeof *made);
  made->stack = mmap(NULL, STACK_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0);
  if (fiber_count == MOST_FIBERS || made->stack == MAP_FAILED || mprotect(made->stack, 4096, PROT_NONE)) abort();
  made->work = work;
  made->argument = argument;
  made->machine = machine;
  made->number = ++fibers_made;
  made->is_slow = machine != 0 && draw(8) == 0;
  made->due = now + draw_delay(100 * MICROSECONDS);
  getcontext(&made->context);
  made->context.uc_stack = (stack_t){.ss_sp = made->stack, .ss_size = STACK_BYTES};
  makecontext(&made->context, enter, 0);
  return fibers[fiber_count++] = made;
}

void machine_start(int machine, machine_work work, void *argument) {
  network_set_power(machine, true);
  make_fiber(machine, work, argument);
}

/// Returns the fiber that runs next, and drops the fibers that have ended. Their records stay, for `pthread_join`.
static struct fiber *earliest(void) {
  struct fiber *first = NULL;
  int kept = 0;
  for (int i = 0; i < fiber_count; i++) {
    struct fiber *one = fibers[i];
    if (one->has_ended) {
      munmap(one->stack, STACK_BYTES);
      continue;
    }
    fibers[kept++] = one;
    if (one->due != NEVER && !is_paused[one->machine] && (!first || precedes(one, first))) first = one;
  }
  fiber_count = kept;
  return first;
}

bool machine_run(uint64_t seed, machine_work work, void *argument) {
  schedule_state = seed;
  bytes_state = ~seed;
  thread_id = gettid();
  struct fiber *first = make_fiber(0, work, argument);
  while (!first->has_ended) {
    struct fiber *next = earliest();
    int64_t arrival = network_next(), due = next && start_of(next) < arrival ? start_of(next) : arrival;
    if (due == NEVER) return false;
    if (due > now) now = due;
    if (due == arrival) {
      network_deliver();
      continue;
    }
    add_to_digest(next->number ^ (uint64_t)now << 16);
    run_until_it_waits(next);
  }
  return true;
}

/// The process's memory is not given back: the run ends soon.
static void end_process(int machine, bool loses_writes) {
  for (int i = 0; i < fiber_count; i++)
    if (fibers[i]->machine == machine) fibers[i]->has_ended = true;
  is_paused[machine] = false;
  network_close_all(machine);
  disk_close_all(machine, loses_writes);
}

void machine_kill(int machine) { end_process(machine, false); }

void machine_power_off(int machine, bool keeps_writes) {
  network_set_power(machine, false);
  end_process(machine, !keeps_writes);
}

// MARK: clocks

/// Each reading takes a moment, so that a loop which waits by reading ends.
static int64_t read_clock(bool is_wall) {
  now += MICROSECONDS / 2;
  return is_wall ? now + WALL_OFFSET + clock_offsets[running->machine] : now;
}

int __real_clock_gettime(clockid_t, struct timespec *);
int __wrap_clock_gettime(clockid_t clock, struct timespec *time) {
  if (!running) return __real_clock_gettime(clock, time);
  int64_t reading = read_clock(clock == CLOCK_REALTIME);
  *time = (struct timespec){reading / SECOND, reading % SECOND};
  return 0;
}

/// This function replaces the C library's, so that OpenSSL judges certificates by the machine's clock.
time_t time(time_t *result) {
  struct timespec reading;
  // RocksDB calls it too, more or less often, so it takes no simulated time.
  if (running) reading.tv_sec = (now + WALL_OFFSET + clock_offsets[running->machine]) / SECOND;
  else __real_clock_gettime(CLOCK_REALTIME, &reading);
  if (result) *result = reading.tv_sec;
  return reading.tv_sec;
}

static int64_t nanoseconds_of(const struct timespec *time) { return time->tv_sec * SECOND + time->tv_nsec; }

int __real_nanosleep(const struct timespec *, struct timespec *);
int __wrap_nanosleep(const struct timespec *time, struct timespec *left) {
  if (!running) return __real_nanosleep(time, left);
  machine_sleep(nanoseconds_of(time));
  return 0;
}

int __real_usleep(useconds_t);
int __wrap_usleep(useconds_t microseconds) {
  if (!running) return __real_usleep(microseconds);
  machine_sleep(microseconds * MICROSECONDS);
  return 0;
}

// MARK: threads

int __real_pthread_create(pthread_t *, const pthread_attr_t *, machine_work, void *);
int __wrap_pthread_create(pthread_t *thread, const pthread_attr_t *attributes, machine_work work, void *argument) {
  if (!running) return __real_pthread_create(thread, attributes, work, argument);
  *thread = (pthread_t)make_fiber(running->machine, work, argument);
  return 0;
}

int __real_pthread_detach(pthread_t);
int __wrap_pthread_detach(pthread_t thread) { return running ? 0 : __real_pthread_detach(thread); }

int __real_pthread_join(pthread_t, void **);
int __wrap_pthread_join(pthread_t thread, void **result) {
  if (!running) return __real_pthread_join(thread, result);
  while (!((struct fiber *)thread)->has_ended) wait_for((void *)thread, NEVER);
  return 0;
}

uint64_t __real_sys_thread_id(void);
uint64_t __wrap_sys_thread_id(void) { return running ? running->number : __real_sys_thread_id(); }

/// A fiber's name and signal mask would be those of the one real thread.
int __wrap_pthread_setname_np(pthread_t thread, const char *name) { return 0; }
int __wrap_pthread_sigmask(int how, const sigset_t *set, sigset_t *old) { return 0; }

int __real_pthread_mutex_lock(pthread_mutex_t *);
int __wrap_pthread_mutex_lock(pthread_mutex_t *mutex) {
  if (!running) return __real_pthread_mutex_lock(mutex);
  while (pthread_mutex_trylock(mutex) != 0) {
    // One of RocksDB's threads holds the mutex.
    if (mutex->__data.__owner != thread_id) return __real_pthread_mutex_lock(mutex);
    lock_waiters++;
    wait_for(mutex, NEVER);
    lock_waiters--;
  }
  return 0;
}

int __real_pthread_mutex_unlock(pthread_mutex_t *);
int __wrap_pthread_mutex_unlock(pthread_mutex_t *mutex) {
  if (running && lock_waiters > 0) wake(mutex);
  return __real_pthread_mutex_unlock(mutex);
}

static int wait_for_condition(pthread_cond_t *condition, pthread_mutex_t *mutex, int64_t until) {
  __wrap_pthread_mutex_unlock(mutex);
  bool was_woken = wait_for(condition, until);
  __wrap_pthread_mutex_lock(mutex);
  return was_woken ? 0 : ETIMEDOUT;
}

int __real_pthread_cond_wait(pthread_cond_t *, pthread_mutex_t *);
int __wrap_pthread_cond_wait(pthread_cond_t *condition, pthread_mutex_t *mutex) {
  return running ? wait_for_condition(condition, mutex, NEVER) : __real_pthread_cond_wait(condition, mutex);
}

/// The product's conditions use the monotonic clock.
int __real_pthread_cond_timedwait(pthread_cond_t *, pthread_mutex_t *, const struct timespec *);
int __wrap_pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex, const struct timespec *until) {
  if (!running) return __real_pthread_cond_timedwait(condition, mutex, until);
  return wait_for_condition(condition, mutex, nanoseconds_of(until));
}

int __real_pthread_cond_broadcast(pthread_cond_t *);
int __wrap_pthread_cond_broadcast(pthread_cond_t *condition) {
  if (!running) return __real_pthread_cond_broadcast(condition);
  wake(condition);
  return 0;
}

static int wait_for_semaphore(sem_t *semaphore, int64_t until) {
  while (sem_trywait(semaphore) != 0) {
    if (wait_for(semaphore, until)) continue;
    errno = ETIMEDOUT;
    return -1;
  }
  return 0;
}

int __real_sem_wait(sem_t *);
int __wrap_sem_wait(sem_t *semaphore) { return running ? wait_for_semaphore(semaphore, NEVER) : __real_sem_wait(semaphore); }

int __real_sem_clockwait(sem_t *, clockid_t, const struct timespec *);
int __wrap_sem_clockwait(sem_t *semaphore, clockid_t clock, const struct timespec *until) {
  if (!running) return __real_sem_clockwait(semaphore, clock, until);
  return wait_for_semaphore(semaphore, nanoseconds_of(until));
}

int __real_sem_post(sem_t *);
int __wrap_sem_post(sem_t *semaphore) {
  int result = __real_sem_post(semaphore);
  if (running) {
    wake(semaphore);
    preempt();
  }
  return result;
}
