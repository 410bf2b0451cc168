#include "acks.h"
#include "client.h"
#include "modes.h"

#include <stdlib.h>

typedef struct {
  client *client;
  request_ring requests;
} writer;

static writer *writers;
static uint8_t *payload;

/// Puts a value under the writer's key. etcd keeps every revision of a key, as a channel keeps every message.
static void send_put(writer *w) {
  static byte_queue message;
  byte_queue_consume(&message, byte_queue_count(&message));
  char key[32];
  int count = snprintf(key, sizeof key, "acks/%d", (int)(w - writers) % net.options->channels);
  write_bytes_field(&message, 1, key, (size_t)count);
  write_bytes_field(&message, 2, payload, net.options->size);
  request_ring_sent(&w->requests, 1);
  client_call(w->client, "/etcdserverpb.KV/Put", &message);
}

static void receive_answer(client *from, byte_range answer, uint64_t now) {
  writer *w = from->owner;
  if (!request_ring_answered(&w->requests, 1, now, false)) acks.disorder += 1;
  if (!acks.stopping) send_put(w);
}

static uint64_t open_requests(void) {
  uint64_t open = 0;
  for (int i = 0; i < net.options->connections; i++) open += writers[i].requests.sent - writers[i].requests.answered;
  return open;
}

static bool is_broken(void) { return net.errors > 0; }

int run_etcd(const options *o) {
  if (o->depth != 1) die("etcd takes --depth 1 only");
  network_start(o, receive_answer);
  payload = calloc(1, o->size);
  writers = calloc((size_t)o->connections, sizeof *writers);
  if (payload == NULL || writers == NULL) die("out of memory");
  for (int i = 0; i < o->connections; i++) {
    writers[i] = (writer){client_open(o->port, NULL, &writers[i]), request_ring_make(1)};
    send_put(&writers[i]);
  }
  acks_drive(o, (ack_driver){network_turn, open_requests, is_broken}, o->mode, net.last_error, &net.errors);
  return 0;
}
