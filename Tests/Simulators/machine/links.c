// A link is a drop-tail queue that all connections between two sites share. Senders follow CUBIC (RFC 9438).
// A lost segment is not sent twice: it arrives as late as its retransmission would, and holds back the bytes behind it.
#include "links.h"
#include <math.h>

#define HEADER_BYTES 52
#define INITIAL_WINDOW (10 * MSS)
/// CUBIC's constants: the decrease at a loss, the curve's scale, and the least growth in packets for each round trip.
#define BETA 0.7
#define SCALE 0.4
#define ALPHA (3 * (1 - BETA) / (1 + BETA))
/// Linux adds at least this time to the round trip before it retransmits by a timer.
#define TIMEOUT_MARGIN (200 * MILLISECONDS)
#define SMALLEST_BUFFER (64 << 10)
#define LARGEST_BUFFER (4 << 20)

struct link {
  struct machine_link shape;
  /// The time at which the last queued byte has left.
  int64_t idle_at;
};

static struct link links[MACHINES][MACHINES];
static int sites[MACHINES];

void machine_set_site(int machine, int site) { sites[machine] = site; }
void machine_set_link(int from, int to, struct machine_link shape) { links[from][to].shape = shape; }

static struct link *link_between(int from, int to) {
  struct link *link = &links[sites[from]][sites[to]];
  return link->shape.bytes_per_second ? link : NULL;
}

static int64_t queue_time(const struct link *link) {
  return link && link->idle_at > current_time() ? link->idle_at - current_time() : 0;
}

static bool loses_one_of(const struct link *link, int64_t packets) {
  return draw(1000000) < packets * link->shape.losses_per_million;
}

struct flow flow_between(int from, int to, int64_t round_trip) {
  return (struct flow){
      .link = link_between(from, to),
      .reverse = link_between(to, from),
      .round_trip = round_trip,
      .window = INITIAL_WINDOW,
      .threshold = LARGEST_BUFFER,
  };
}

bool flow_may_send(const struct flow *flow) { return flow->unacknowledged < flow->window; }

size_t flow_buffer_bytes(const struct flow *flow) {
  return (size_t)fmin(fmax(3 * fmax(flow->window, flow->window_at_loss), SMALLEST_BUFFER), LARGEST_BUFFER);
}

/// All losses of one round trip count as one.
static void reduce_window(struct flow *flow, int64_t round_trip) {
  if (current_time() < flow->lost_at + round_trip) return;
  flow->lost_at = current_time();
  flow->window_at_loss = flow->window;
  flow->window = fmax(BETA * flow->window, 2 * MSS);
  flow->threshold = flow->window;
}

int64_t flow_send(struct flow *flow, size_t bytes, bool is_tail) {
  struct link *link = flow->link;
  int64_t packets = bytes ? (int64_t)(bytes + MSS - 1) / MSS : 1;
  int64_t round_trip = flow->round_trip + queue_time(link) + queue_time(flow->reverse);
  int64_t timeout = round_trip + TIMEOUT_MARGIN;
  // An idle connection starts slowly again (RFC 5681 section 4.1).
  if (!flow->unacknowledged && current_time() > flow->sent_at + timeout) flow->window = fmin(flow->window, INITIAL_WINDOW);
  if (!flow->unacknowledged) flow->busy_since = current_time();
  flow->sent_at = current_time();
  flow->sent_packets += packets;
  flow->unacknowledged += bytes;

  bool overflows = queue_time(link) > link->shape.queue_nanoseconds;
  int64_t delay = queue_time(link) + ((int64_t)bytes + packets * HEADER_BYTES) * SECOND / link->shape.bytes_per_second;
  // A dropped segment uses the link too, in place of its retransmission.
  link->idle_at = current_time() + delay;
  if (!overflows && !loses_one_of(link, packets)) return delay;

  flow->lost_packets++;
  reduce_window(flow, round_trip);
  delay += is_tail ? timeout : round_trip + round_trip / 4;
  for (; loses_one_of(link, 1); timeout *= 2) delay += 2 * timeout;
  return delay;
}

int64_t flow_acknowledgement_delay(const struct flow *flow) { return flow->round_trip / 2 + queue_time(flow->reverse); }

void flow_acknowledge(struct flow *flow, size_t bytes) {
  bool uses_window = 2 * flow->unacknowledged >= flow->window;
  flow->unacknowledged -= bytes;
  flow->acknowledged += bytes;
  flow->busy_time += current_time() - flow->busy_since;
  flow->busy_since = current_time();
  if (!uses_window || flow->window >= LARGEST_BUFFER) return;
  if (flow->window < flow->threshold) {
    flow->window += bytes;
    return;
  }
  double seconds = (double)(current_time() - flow->lost_at) / SECOND;
  double past_plateau = seconds - cbrt(flow->window_at_loss / MSS * (1 - BETA) / SCALE);
  double target = fmin(flow->window_at_loss + SCALE * MSS * pow(past_plateau, 3), 1.5 * flow->window);
  flow->window += fmax(target - flow->window, ALPHA * MSS) * bytes / flow->window;
}
