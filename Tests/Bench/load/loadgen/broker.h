// The protocols of other brokers, for acknowledged publishes.
#pragma once

#include "options.h"

typedef struct {
  bool is_incomplete;  // the input holds no whole operation
  uint64_t answers;    // publishes that the operation answers
  bool is_refusal;
} broker_answer;

typedef struct {
  const char *mode;
  /// Creates the streams or the queue. `ports`, one for each channel, become the client ports of their leaders.
  void (*prepare)(const options *o, int *ports);
  /// Opens the session of a publisher on a connected socket.
  void (*begin)(int fd, int publisher);
  void (*publish)(byte_queue *out, int channel, int publisher, const uint8_t *payload, size_t size);
  /// Takes one operation of the server from `in`. `answered`: publishes answered so far.
  broker_answer (*receive)(byte_queue *in, byte_queue *out, uint64_t answered);
} broker;

/// JetStream streams with three replicas. Servers must be named by their client ports.
extern const broker jetstream_broker;
/// A RabbitMQ quorum queue with publisher confirms, in AMQP 0-9-1.
extern const broker amqp_broker;
