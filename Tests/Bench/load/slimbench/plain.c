#include "plain.h"

#include <stdlib.h>
#include <string.h>

const plain_wire *plain_wire_of(wire_family family) {
  switch (family) {
    case family_nats: return &nats_wire;
    case family_jetstream: return &jetstream_wire;
    case family_redis: return &redis_wire;
    default: return NULL;
  }
}

void write_empty_payload(byte_queue *frames, size_t size) {
  char *payload = calloc(1, size + 2);
  if (payload == NULL) die("out of memory");
  memcpy(payload + size, "\r\n", 2);
  byte_queue_append(frames, payload, size + 2);
  free(payload);
}
