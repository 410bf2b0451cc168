// TCP and epoll without a kernel. Packets of a connection arrive in order; a cut holds them back, as retransmission would.
// Every event is edge-triggered, and a socket takes any number of bytes unless its connection crosses a link.
#include "csys_flow.h"
#include "links.h"
#include <errno.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/un.h>

/// Simulated descriptors lie above every real one.
#define FIRST_DESCRIPTOR (1 << 24)
#define MOST_DESCRIPTORS (1 << 16)
/// `SYS_PEER_LOOPBACK` and `SYS_PEER_UNIX`.
#define PEER_LOOPBACK 1
#define PEER_UNIX 2
/// Across a link, a sender stops at so many bytes that its peer has not read.
#define RECEIVE_WINDOW (3 << 20)
#define KERNEL_BUFFER_BYTES (32 << 10)
/// The processor time of a send or a receive, of each of its bytes in nanoseconds, and of one side's flight in a TLS handshake.
#define CALL_COST (20 * MICROSECONDS)
#define BYTE_COST 5
#define FLIGHT_COST (1500 * MICROSECONDS)

enum packet_kind { SYN, SYN_ACK, DATA, FIN, RST, ACK };
struct packet {
  struct packet *next;
  struct file *from, *to;
  enum packet_kind kind;
  int64_t arrival;
  size_t count, taken;
  char bytes[];
};
struct queue {
  struct packet *first, *last;
};

enum file_kind { POLLER, WAKER, LISTENER, STREAM };
struct file {
  enum file_kind kind;
  int descriptor, machine;
  bool is_closed;
  /// The epoll set, and this file's place in its list of events.
  struct file *poller, *next_ready;
  uint64_t poll_data;
  bool is_ready;
  /// The list of the listeners that an epoll set has reported in its last wait.
  struct file *next_reported;
  /// A listener's address, or the one that a stream dials.
  char address[128];
  /// A stream's packets to read, or a listener's connections to accept.
  struct queue inbox;
  struct file *peer;
  int64_t last_arrival;
  bool is_connected, has_ended, is_shut;
  int error;
  struct flow flow;
  /// The segments that wait for the flow's windows.
  struct queue unsent;
  size_t unsent_bytes, unread_bytes;
  /// TCP_NOTSENT_LOWAT; 0: it is not set.
  size_t unsent_limit;
  /// A send has found the buffer full, and no event has reported free space since.
  bool is_blocked;
};

static bool digests_bytes = true;
void machine_digest_only_lengths(void) { digests_bytes = false; }

static struct file *files[MOST_DESCRIPTORS];
static int file_count;
static uint16_t last_port = 40000;
/// The packets under way, ascending by arrival.
static struct packet *in_flight;
static struct queue held;
static bool is_cut[MACHINES][MACHINES], is_off[MACHINES];
static int64_t latencies[MACHINES][MACHINES], distances[MACHINES][MACHINES];

static struct file *make_file(enum file_kind kind, int machine) {
  if (file_count == MOST_DESCRIPTORS || machine < 0) abort();
  struct file *made = zeroed(sizeof *made);
  *made = (struct file){.kind = kind, .descriptor = FIRST_DESCRIPTOR + file_count, .machine = machine};
  return files[file_count++] = made;
}

static struct file *file_of(int descriptor) { return files[descriptor - FIRST_DESCRIPTOR]; }

static void append(struct queue *queue, struct packet *packet) {
  packet->next = NULL;
  if (queue->first) queue->last->next = packet;
  else queue->first = packet;
  queue->last = packet;
}

// MARK: epoll

static void notify(struct file *file) {
  if (!file->poller || file->is_ready) return;
  file->is_ready = true;
  struct file **link = &file->poller->next_ready;
  while (*link) link = &(*link)->next_ready;
  *link = file;
  file->next_ready = NULL;
  wake(file->poller);
}

static uint32_t events_of(const struct file *file) {
  if (file->kind != STREAM) return EPOLLIN;
  if (file->error) return EPOLLIN | EPOLLERR | EPOLLHUP;
  bool is_writable = file->is_connected && !file->is_blocked;
  return (is_writable ? EPOLLOUT : 0) | (file->inbox.first ? EPOLLIN : 0) | (file->has_ended ? EPOLLIN | EPOLLRDHUP : 0);
}

int __wrap_sys_epoll_create(void) { return make_file(POLLER, current_machine())->descriptor; }
int __wrap_sys_eventfd(void) { return make_file(WAKER, current_machine())->descriptor; }
void __wrap_sys_wake(int descriptor) {
  notify(file_of(descriptor));
  preempt();
}

int __wrap_sys_epoll_ctl(int poller, int operation, int descriptor, uint32_t events, uint64_t data) {
  struct file *file = file_of(descriptor);
  file->poller = operation == EPOLL_CTL_DEL || events == 0 ? NULL : file_of(poller);
  file->poll_data = data;
  notify(file);
  return 0;
}

int __wrap_sys_epoll_wait(int descriptor, struct epoll_event *events, int room, int milliseconds) {
  struct file *poller = file_of(descriptor);
  // A turn takes time, so that events gather.
  machine_sleep(draw(20 * MICROSECONDS));
  // Listeners are level-triggered, and a turn accepts only a part of a long backlog.
  for (struct file *listener; (listener = poller->next_reported);) {
    poller->next_reported = listener->next_reported;
    if (listener->inbox.first) notify(listener);
  }
  if (!poller->next_ready && milliseconds != 0)
    wait_for(poller, milliseconds < 0 ? NEVER : current_time() + milliseconds * MILLISECONDS);
  int count = 0;
  for (struct file *one; count < room && (one = poller->next_ready);) {
    poller->next_ready = one->next_ready;
    one->is_ready = false;
    if (one->poller && events_of(one)) events[count++] = (struct epoll_event){events_of(one), {.u64 = one->poll_data}};
    if (one->kind == LISTENER) {
      one->next_reported = poller->next_reported;
      poller->next_reported = one;
    }
  }
  return count;
}

// MARK: packets

static void schedule(struct packet *packet, int64_t arrival) {
  packet->arrival = arrival;
  struct packet **link = &in_flight;
  while (*link && (*link)->arrival <= arrival) link = &(*link)->next;
  packet->next = *link;
  *link = packet;
}

static void launch(struct packet *packet) {
  struct file *from = packet->from, *to = packet->to;
  int64_t usual = latencies[from->machine][to->machine];
  int64_t arrival = current_time() + draw_delay(usual ? usual : 100 * MICROSECONDS) + distances[from->machine][to->machine];
  if (from->flow.link) arrival += flow_send(&from->flow, packet->count, !from->unsent.first);
  if (from->flow.link && packet->count) {
    // Acknowledgements are selective, so this one waits for no earlier segment.
    struct packet *ack = zeroed(sizeof *ack);
    *ack = (struct packet){.from = to, .to = from, .kind = ACK, .count = packet->count};
    schedule(ack, arrival + flow_acknowledgement_delay(&from->flow));
  }
  if (arrival > from->last_arrival) from->last_arrival = arrival;
  schedule(packet, from->last_arrival);
}

static size_t free_space(const struct file *stream) {
  size_t size = flow_buffer_bytes(&stream->flow), used = stream->unsent_bytes + stream->flow.unacknowledged;
  return size > used ? size - used : 0;
}

/// The limit on unsent bytes applies between the kernel's buffers, so a send may exceed it by one of them.
static size_t sendable_bytes(const struct file *stream) {
  if (!stream->unsent_limit) return free_space(stream);
  if (stream->unsent_bytes >= stream->unsent_limit) return 0;
  size_t allowed = stream->unsent_limit - stream->unsent_bytes + KERNEL_BUFFER_BYTES;
  return allowed < free_space(stream) ? allowed : free_space(stream);
}

/// Sends the segments that the windows allow. As in Linux, a blocked writer wakes when a third of the buffer is free, and half
/// of the limit on unsent bytes.
static void flush(struct file *stream) {
  while (stream->unsent.first && flow_may_send(&stream->flow) && stream->unread_bytes < RECEIVE_WINDOW) {
    struct packet *packet = stream->unsent.first;
    stream->unsent.first = packet->next;
    stream->unsent_bytes -= packet->count;
    stream->unread_bytes += packet->count;
    launch(packet);
  }
  if (!stream->is_blocked || 3 * free_space(stream) < flow_buffer_bytes(&stream->flow)) return;
  if (stream->unsent_limit && 2 * stream->unsent_bytes >= stream->unsent_limit) return;
  stream->is_blocked = false;
  notify(stream);
}

static void drop_unsent(struct file *stream) {
  for (struct packet *packet; (packet = stream->unsent.first); free(packet)) stream->unsent.first = packet->next;
  stream->unsent_bytes = 0;
}

static struct packet *make_packet(struct file *from, enum packet_kind kind, const char *bytes, size_t count) {
  struct packet *packet = zeroed(sizeof *packet + count);
  *packet = (struct packet){.from = from, .to = from->peer, .kind = kind, .count = count};
  if (count) memcpy(packet->bytes, bytes, count);
  return packet;
}

static void transmit(struct file *from, enum packet_kind kind, const char *bytes, size_t count) {
  if (!from->flow.link || kind == RST) {
    drop_unsent(from);
    launch(make_packet(from, kind, bytes, count));
    return;
  }
  from->unsent_bytes += count;
  for (; count > SEGMENT_BYTES; count -= SEGMENT_BYTES, bytes += SEGMENT_BYTES)
    append(&from->unsent, make_packet(from, kind, bytes, SEGMENT_BYTES));
  append(&from->unsent, make_packet(from, kind, bytes, count));
  flush(from);
}

static void reset(struct file *stream, int error) {
  if (!stream->error) stream->error = error;
  drop_unsent(stream);
  notify(stream);
}

static struct file *listener_at(const char *address) {
  for (int i = file_count - 1; i >= 0; i--)
    if (files[i]->kind == LISTENER && strcmp(files[i]->address, address) == 0) return files[i];
  return NULL;
}

/// Returns true when the packet has gone into a queue.
static bool receive(struct packet *packet) {
  struct file *to = packet->to;
  if (packet->kind == ACK) {
    flow_acknowledge(&to->flow, packet->count);
    flush(to);
    return false;
  }
  if (packet->kind == SYN) {
    struct file *listener = listener_at(packet->from->address);
    to->is_closed = listener->is_closed;
    transmit(to, to->is_closed ? RST : SYN_ACK, NULL, 0);
    if (to->is_closed) return false;
    to->is_connected = true;
    append(&listener->inbox, packet);
    notify(listener);
    return true;
  }
  if (to->is_closed) {
    if (packet->kind == RST) drop_unsent(to);
    if (packet->kind == DATA) transmit(to, RST, NULL, 0);
    return false;
  }
  if (packet->kind == RST) reset(to, to->is_connected ? ECONNRESET : ECONNREFUSED);
  if (packet->kind == SYN_ACK) to->is_connected = true;
  if (packet->kind == FIN) to->has_ended = true;
  if (packet->kind == DATA) append(&to->inbox, packet);
  notify(to);
  return packet->kind == DATA;
}

int64_t network_next(void) { return in_flight ? in_flight->arrival : NEVER; }

void network_deliver(void) {
  struct packet *packet = in_flight;
  in_flight = packet->next;
  int from = packet->from->machine, to = packet->to->machine;
  bool lacks_segment = packet->kind == ACK && (is_cut[to][from] || is_off[from]);
  if (is_cut[from][to] || is_off[to] || lacks_segment) append(&held, packet);
  else if (!receive(packet)) free(packet);
}

/// Sends the held packets again, ahead of all later ones.
static void retransmit(void) {
  if (!held.first) return;
  held.last->next = in_flight;
  in_flight = held.first;
  held.first = NULL;
}

void machine_cut(int from, int to, bool cut) {
  is_cut[from][to] = cut;
  retransmit();
}

void network_set_power(int machine, bool on) {
  is_off[machine] = !on;
  retransmit();
}

void machine_set_latency(int from, int to, int64_t nanoseconds) { latencies[from][to] = nanoseconds; }
void machine_set_distance(int from, int to, int64_t nanoseconds) { distances[from][to] = nanoseconds; }

void machine_reset_connections(int one, int other) {
  for (int i = 0; i < file_count; i++) {
    struct file *file = files[i];
    if (file->kind != STREAM || file->machine != one || file->peer->machine != other || !file->is_connected) continue;
    reset(file, ECONNRESET);
    reset(file->peer, ECONNRESET);
  }
}

// MARK: sockets

static void close_file(struct file *file) {
  if (file->is_closed) return;
  file->is_closed = true;
  file->poller = NULL;
  if (is_off[file->machine]) drop_unsent(file);
  if (file->kind == STREAM && !is_off[file->machine]) transmit(file, file->inbox.first ? RST : FIN, NULL, 0);
  if (file->kind != LISTENER) return;
  for (struct packet *waiting = file->inbox.first; waiting; waiting = waiting->next) close_file(waiting->to);
}

void network_close_all(int machine) {
  for (int i = 0; i < file_count; i++)
    if (files[i]->machine == machine) close_file(files[i]);
}

void __real_sys_close(int);
void __wrap_sys_close(int descriptor) {
  if (descriptor < FIRST_DESCRIPTOR) __real_sys_close(descriptor);
  else close_file(file_of(descriptor));
}

int __wrap_sys_listen_unix(const char *path) {
  struct file *made = make_file(LISTENER, current_machine());
  snprintf(made->address, sizeof made->address, "%s", path);
  return made->descriptor;
}

int __wrap_sys_listen_tcp(const char *host, uint16_t port, uint16_t *bound) {
  struct file *made = make_file(LISTENER, current_machine());
  *bound = port ? port : ++last_port;
  snprintf(made->address, sizeof made->address, "%s:%u", host, *bound);
  return made->descriptor;
}

/// Both ends are made at once; the far one opens when the SYN arrives.
static int dial(const char *address) {
  struct file *listener = listener_at(address);
  if (!listener) return -ECONNREFUSED;
  struct file *near = make_file(STREAM, current_machine()), *far = make_file(STREAM, listener->machine);
  strcpy(near->address, address);
  near->peer = far;
  far->peer = near;
  far->is_closed = true;
  int64_t round_trip = distances[near->machine][far->machine] + distances[far->machine][near->machine];
  near->flow = flow_between(near->machine, far->machine, round_trip);
  far->flow = flow_between(far->machine, near->machine, round_trip);
  transmit(near, SYN, NULL, 0);
  return near->descriptor;
}

int __wrap_sys_connect_tcp(const char *host, uint16_t port, int *kind) {
  char address[sizeof files[0]->address];
  snprintf(address, sizeof address, "%s:%u", host, port);
  *kind = PEER_LOOPBACK;
  return dial(address);
}

/// Any machine reaches a Unix socket, as an operator does who logs in.
int __wrap_sys_connect_unix(const char *path) { return dial(path); }

/// The command line connects only to see whether a node listens on its admin socket.
int __real_connect(int, const struct sockaddr *, socklen_t);
int __wrap_connect(int descriptor, const struct sockaddr *address, socklen_t length) {
  if (current_machine() < 0) return __real_connect(descriptor, address, length);
  const struct file *listener =
      address->sa_family == AF_UNIX ? listener_at(((const struct sockaddr_un *)address)->sun_path) : NULL;
  errno = ECONNREFUSED;
  return listener && !listener->is_closed ? 0 : -1;
}

int __wrap_sys_connect_result(int descriptor) { return -file_of(descriptor)->error; }

int __wrap_sys_accept(int descriptor, char *text, size_t room, int *kind, uint32_t *user) {
  struct queue *backlog = &file_of(descriptor)->inbox;
  struct packet *syn = backlog->first;
  if (!syn) return -EAGAIN;
  backlog->first = syn->next;
  int accepted = syn->to->descriptor;
  snprintf(text, room, "127.0.1.%d:%d", syn->from->machine, accepted - FIRST_DESCRIPTOR);
  *kind = syn->from->address[0] == '/' ? PEER_UNIX : PEER_LOOPBACK;
  *user = 0;
  free(syn);
  return accepted;
}

ssize_t __wrap_sys_send(int descriptor, const void *bytes, size_t count) {
  struct file *stream = file_of(descriptor);
  if (stream->error || stream->is_shut || stream->is_closed) return -EPIPE;
  if (stream->flow.link && count > sendable_bytes(stream)) {
    stream->is_blocked = true;
    count = sendable_bytes(stream);
    if (!count) return -EAGAIN;
  }
  charge(CALL_COST + BYTE_COST * (int64_t)count);
  add_to_digest(count);
  for (size_t at = 0; at < count && digests_bytes; at++) add_to_digest(((const unsigned char *)bytes)[at]);
  transmit(stream, DATA, bytes, count);
  return (ssize_t)count;
}

ssize_t __wrap_sys_recv(int descriptor, void *to, size_t room) {
  struct file *stream = file_of(descriptor);
  if (stream->error) return -stream->error;
  size_t done = 0;
  for (struct packet *packet; done < room && (packet = stream->inbox.first);) {
    size_t left = packet->count - packet->taken, part = left < room - done ? left : room - done;
    memcpy((char *)to + done, packet->bytes + packet->taken, part);
    done += part;
    packet->taken += part;
    if (part < left) break;
    stream->inbox.first = packet->next;
    free(packet);
  }
  charge(CALL_COST + BYTE_COST * (int64_t)done);
  if (stream->peer->flow.link) {
    stream->peer->unread_bytes -= done;
    flush(stream->peer);
  }
  return done > 0 || stream->has_ended ? (ssize_t)done : -EAGAIN;
}

void __wrap_sys_shutdown_write(int descriptor) {
  file_of(descriptor)->is_shut = true;
  transmit(file_of(descriptor), FIN, NULL, 0);
}

void __wrap_sys_quickack(int descriptor) {}

int __wrap_sys_unacknowledged(int descriptor) {
  const struct file *stream = file_of(descriptor);
  if (!stream->is_connected || stream->error || stream->peer->is_closed) return -ENOTCONN;
  int near = stream->machine, far = stream->peer->machine;
  if (is_cut[near][far] || is_cut[far][near] || is_off[far]) return -ETIMEDOUT;
  return (int)(stream->unsent_bytes + stream->flow.unacknowledged);
}

/// Only a connection across a link has figures.
int __wrap_sys_read_flow(int descriptor, struct sys_flow *figures) {
  const struct file *stream = file_of(descriptor);
  const struct flow *flow = &stream->flow;
  if (!flow->link) return -ENOPROTOOPT;
  *figures = (struct sys_flow){
      .acknowledged_bytes = flow->acknowledged,
      .unsent_bytes = (int64_t)stream->unsent_bytes,
      .busy_us = (flow->busy_time + (flow->unacknowledged ? current_time() - flow->busy_since : 0)) / MICROSECONDS,
      .shortest_round_trip_us = flow->round_trip / MICROSECONDS,
      .sent_segments = flow->sent_packets,
      .lost_segments = flow->lost_packets,
  };
  return 0;
}

void __wrap_sys_limit_unsent(int descriptor, int bytes) {
  file_of(descriptor)->unsent_limit = (size_t)bytes;
  flush(file_of(descriptor));
}

/// The machines have only CUBIC, which suffers more from losses.
int __wrap_sys_use_bbr(int descriptor) { return -ENOENT; }

/// The product polls a single socket, without waiting, to see whether its peer has hung up.
int __real_poll(struct pollfd *, nfds_t, int);
int __wrap_poll(struct pollfd *sockets, nfds_t count, int milliseconds) {
  if (count != 1 || sockets->fd < FIRST_DESCRIPTOR) return __real_poll(sockets, count, milliseconds);
  sockets->revents = (short)events_of(file_of(sockets->fd)) & (sockets->events | POLLERR | POLLHUP);
  return sockets->revents != 0;
}

// MARK: TLS

static int descriptor_of(BIO *bio) { return (int)(intptr_t)BIO_get_data(bio); }

static int bio_read(BIO *bio, char *to, int room) {
  ssize_t count = __wrap_sys_recv(descriptor_of(bio), to, (size_t)room);
  BIO_clear_retry_flags(bio);
  if (count == -EAGAIN) BIO_set_retry_read(bio);
  return count < 0 ? -1 : (int)count;
}

static int bio_write(BIO *bio, const char *bytes, int count) {
  ssize_t sent = __wrap_sys_send(descriptor_of(bio), bytes, (size_t)count);
  BIO_clear_retry_flags(bio);
  if (sent == -EAGAIN) BIO_set_retry_write(bio);
  return sent < 0 ? -1 : (int)sent;
}

static long bio_control(BIO *bio, int command, long number, void *pointer) {
  if (command == BIO_C_GET_FD) return *(int *)pointer = descriptor_of(bio);
  return command == BIO_CTRL_EOF ? file_of(descriptor_of(bio))->has_ended : command == BIO_CTRL_FLUSH;
}

/// A step that reads and writes nothing is free. A resumed session needs no signatures.
int __real_SSL_do_handshake(SSL *);
int __wrap_SSL_do_handshake(SSL *ssl) {
  await_processor();
  OSSL_HANDSHAKE_STATE before = SSL_get_state(ssl);
  int result = __real_SSL_do_handshake(ssl);
  if (SSL_get_state(ssl) != before) charge(SSL_session_reused(ssl) ? FLIGHT_COST / 3 : FLIGHT_COST);
  return result;
}

/// OpenSSL would read and write the descriptor by itself.
int __wrap_SSL_set_fd(SSL *ssl, int descriptor) {
  static BIO_METHOD *method;
  if (!method) {
    method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK | BIO_TYPE_DESCRIPTOR, "machine");
    BIO_meth_set_read(method, bio_read);
    BIO_meth_set_write(method, bio_write);
    BIO_meth_set_ctrl(method, bio_control);
  }
  BIO *bio = BIO_new(method);
  BIO_set_data(bio, (void *)(intptr_t)descriptor);
  BIO_set_init(bio, 1);
  SSL_set_bio(ssl, bio, bio);
  return 1;
}
