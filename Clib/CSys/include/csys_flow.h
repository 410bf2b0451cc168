#pragma once
// The sending side of a TCP connection: its counters, its congestion control and its queue (tcp(7)).
#include <stdint.h>

/// A field that the kernel does not have is 0.
struct sys_flow {
  int64_t acknowledged_bytes, unsent_bytes;
  /// The time with bytes that were unsent or unacknowledged.
  int64_t busy_us;
  int64_t shortest_round_trip_us;
  /// Both wrap around. A segment counts as lost if it was sent again, and the peer has not reported a duplicate.
  uint32_t sent_segments, lost_segments;
};

/// 0 or -errno.
int sys_read_flow(int fd, struct sys_flow *flow);
/// The socket accepts no more while so many bytes are unsent.
void sys_limit_unsent(int fd, int bytes);
/// 0, or -errno if the kernel lacks BBR, reserves it for privileged users, or the route locks another algorithm.
int sys_use_bbr(int fd);
