// Simulated machines in one thread: their threads, clocks, network and disks, all by one seed.
//
// The linker sends the product's system calls here (`--wrap`, listed in Package.swift). Threads become fibers, and time passes
// only while all of them wait. RocksDB keeps its real threads and files.
#ifndef MACHINE_H
#define MACHINE_H
#include <stdbool.h>
#include <stdint.h>

#define MACHINES 16

typedef void *(*machine_work)(void *);

/// Runs `work` on machine 0, and all that it starts, until `work` returns. Once in a process.
/// Returns false when every fiber waits for ever.
bool machine_run(uint64_t seed, machine_work work, void *argument);
/// Starts a process's first fiber on a machine.
void machine_start(int machine, machine_work work, void *argument);
/// Ends the machine's process as kill -9 does. Not from that machine.
void machine_kill(int machine);
/// Ends the process, takes back unsynced writes unless told to keep them, and leaves the machine silent until `machine_start`.
void machine_power_off(int machine, bool keeps_writes);
/// Stops or continues the machine's fibers, as SIGSTOP and SIGCONT do.
void machine_pause(int machine, bool paused);
void machine_set_clock_offset(int machine, int64_t nanoseconds);
/// Gives the machine so many thousandths of a core. With 0, the default, its work takes no time.
void machine_set_processor(int machine, int thousandths);

/// Holds back, or lets pass again, the packets of one direction.
void machine_cut(int from, int to, bool cut);
/// Resets the connections between two machines.
void machine_reset_connections(int one, int other);
/// Sets the longest usual time of a packet.
void machine_set_latency(int from, int to, int64_t nanoseconds);
/// Sets a fixed time that each packet needs on top of that.
void machine_set_distance(int from, int to, int64_t nanoseconds);

/// One direction between two sites.
struct machine_link {
  int64_t bytes_per_second;
  /// The link drops packets while its queue needs longer than this to empty.
  int64_t queue_nanoseconds;
  /// The link also drops so many packets at random.
  int64_t losses_per_million;
};
/// Moves the machine from site 0 to another one below `MACHINES`.
void machine_set_site(int machine, int site);
/// Leads later connections between two sites across a link. Without one, a path loses nothing and has no limit.
void machine_set_link(int from, int to, struct machine_link shape);

/// Blocks, or lets go on, the machine's writes and syncs.
void machine_hang_disk(int machine, bool hangs);
/// Has the machine's volume report so many free bytes. With 0, it has plenty again.
void machine_limit_disk(int machine, int free_bytes);
/// Has the machine's writes fail with this errno, and with EIO also its syncs. With 0, they work again.
void machine_fail_writes(int machine, int error);
/// Has so many of the machine's next writes store one wrong byte, and report success.
void machine_damage_writes(int machine, int count);
/// Has syncs return without making anything durable.
void machine_skip_syncs(int machine);

void machine_sleep(int64_t nanoseconds);
/// The nanoseconds so far in which a packet or a sync has been delayed by over 40 ms.
int64_t machine_spike_time(void);
/// Nanoseconds since `machine_run` began.
int64_t machine_elapsed(void);
/// A hash of the schedule and of the bytes that were sent so far: equal for equal runs.
uint64_t machine_digest(void);
/// From now on, the digest has only the lengths of the sent bytes.
void machine_digest_only_lengths(void);

/// Starts this program again with the environment that makes runs repeatable; returns in that run.
void machine_make_repeatable(char **arguments);
/// fork(2), which Swift does not offer.
int machine_fork(void);
#endif
