// Links of limited bandwidth between sites, and TCP's congestion control on them.
#include "shared.h"

/// The payload of one IP packet.
#define MSS 1448
/// A segment stands for up to four packets, which keeps a large transfer cheap to simulate.
#define SEGMENT_BYTES (4 * MSS)

/// One direction of a connection across a link.
struct flow {
  /// NULL: the path loses nothing, and has no limit.
  struct link *link;
  /// The link that carries the acknowledgements, or NULL.
  struct link *reverse;
  /// The round trip without queues.
  int64_t round_trip;
  /// The congestion window, its size at the last loss (0: none yet), and the end of slow start, in bytes.
  double window, window_at_loss, threshold;
  int64_t lost_at, sent_at;
  size_t unacknowledged;
  /// The figures of TCP_INFO. `busy_time` counts up to `busy_since`.
  int64_t acknowledged, busy_time, busy_since;
  uint32_t sent_packets, lost_packets;
};

struct flow flow_between(int from, int to, int64_t round_trip);
/// Whether the congestion window allows another segment.
bool flow_may_send(const struct flow *flow);
/// Puts a segment on the link, and returns the time that queues and retransmissions add to its journey.
/// `is_tail`: no segment follows whose acknowledgement would reveal a loss.
int64_t flow_send(struct flow *flow, size_t bytes, bool is_tail);
/// The time from a segment's arrival to that of its acknowledgement.
int64_t flow_acknowledgement_delay(const struct flow *flow);
void flow_acknowledge(struct flow *flow, size_t bytes);
/// The size of the socket's send buffer, which grows with the window.
size_t flow_buffer_bytes(const struct flow *flow);
