// Text protocols of other brokers, to compare with.
#pragma once

#include "connection.h"

/// One protocol. A channel's name is one word.
typedef struct {
  const char *name;
  /// The first words of a connection. `open` is set once the broker has answered.
  void (*begin)(connection *c);
  void (*subscribe)(connection *c, const char *channel);
  /// The whole publish of a payload of `size` zero bytes; answers where the payload begins.
  size_t (*write_publish)(byte_queue *frames, const char *channel, size_t size);
  /// Handles the whole messages at the start of `bytes`; answers how many bytes they took.
  size_t (*receive)(connection *c, byte_range bytes, uint64_t now);
} plain_wire;

/// nats-server as a relay (docs.nats.io, "Client Protocol"): it keeps nothing.
extern const plain_wire nats_wire;
/// nats-server that keeps all messages in a stream on its disk, and delivers them from there to a consumer a subscriber.
extern const plain_wire jetstream_wire;
/// A stream of Redis for each channel.
extern const plain_wire redis_wire;

/// The protocol of a family; NULL: SLIM's.
const plain_wire *plain_wire_of(wire_family family);

/// Appends `size` zero bytes and the end of a line.
void write_empty_payload(byte_queue *frames, size_t size);
