// Calls between the parts of the simulated machines.
#include "machine.h"
#include <stddef.h>

#define NEVER INT64_MAX
#define MICROSECONDS 1000LL
#define MILLISECONDS 1000000LL
#define SECOND 1000000000LL

/// The machine of the running fiber; -1 on a real thread and outside `machine_run`.
int current_machine(void);
int64_t current_time(void);
/// Draws from the schedule's random numbers, in 0..<bound.
int64_t draw(int64_t bound);
/// Draws a time up to `usual`, and now and then one up to 30 times as long.
int64_t draw_delay(int64_t usual);
/// Waits until `wake` names the address, or until the time. Returns false after the time.
bool wait_for(const void *address, int64_t until);
void wake(const void *address);
/// Lets other fibers run now and then, as a scheduler may.
void preempt(void);
/// Charges the running machine for work that takes a whole core so long. Only a slow processor feels it.
void charge(int64_t nanoseconds);
/// Waits until the machine has done the work that it was charged for.
void await_processor(void);
void add_to_digest(uint64_t value);
void *zeroed(size_t bytes);

/// The time at which the next packet arrives.
int64_t network_next(void);
void network_deliver(void);
void network_close_all(int machine);
void network_set_power(int machine, bool on);

void disk_close_all(int machine, bool loses_writes);
void database_close(int machine);
