#include "plain.h"

#include <poll.h>
#include <string.h>
#include <unistd.h>

/// Subjects of one word: those of the load's channels, and of nothing that JetStream itself says.
#define STREAM "{\"name\":\"LOAD\",\"subjects\":[\"*\"],\"storage\":\"file\",\"retention\":\"limits\",\"max_age\":0}"

static void begin(connection *c) {
  // Nothing is confirmed, as fast clients do.
  static const char connect[] = "CONNECT {\"verbose\":false,\"pedantic\":false,\"lang\":\"c\",\"version\":\"1\"}\r\n";
  connection_write(c, connect, sizeof connect - 1);
}

static void subscribe_to(connection *c, const char *subject) {
  char line[160];
  int count = snprintf(line, sizeof line, "SUB %s 1\r\n", subject);
  connection_write(c, line, (size_t)count);
}

/// A request to JetStream's API. Its answer goes to a subject that nobody hears: the load finds out whether messages come.
static void ask(connection *c, const char *subject, const char *body) {
  char text[640];
  int count = snprintf(text, sizeof text, "PUB %s load.answers %zu\r\n%s\r\n", subject, strlen(body), body);
  connection_write(c, text, (size_t)count);
}

/// Creates the stream and waits for the answer: the server handles API requests side by side, and refuses a consumer
/// that overtakes its stream.
static void create_stream(void) {
  int fd = socket_connect(net.options->host, net.options->port);
  if (fd < 0) die("connect");
  dprintf(
      fd, "CONNECT {\"verbose\":false}\r\nSUB load.created 1\r\nPUB $JS.API.STREAM.CREATE.LOAD load.created %zu\r\n%s\r\n",
      strlen(STREAM), STREAM);
  char text[8192] = {0};
  for (size_t count = 0; strstr(text, "\"created\"") == NULL;) {
    poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, 30000);
    ssize_t more = read(fd, text + count, sizeof text - 1 - count);
    if (more <= 0 || strstr(text, "\"error\"") != NULL) die("JetStream did not create the stream");
    count += (size_t)more;
  }
  close(fd);
}

static void subscribe_to_stream(connection *c, const char *channel) {
  static unsigned number;
  char target[40];
  char body[400];
  if (number == 0) create_stream();
  number += 1;
  snprintf(target, sizeof target, "load.consumer.%u", number);
  subscribe_to(c, target);
  snprintf(
      body, sizeof body,
      "{\"stream_name\":\"LOAD\",\"config\":{\"deliver_subject\":\"%s\",\"filter_subject\":\"%s\","
      "\"deliver_policy\":\"new\",\"ack_policy\":\"none\",\"replay_policy\":\"instant\"}}",
      target, channel);
  ask(c, "$JS.API.CONSUMER.CREATE.LOAD", body);
}

static size_t write_publish(byte_queue *frames, const char *subject, size_t size) {
  char line[160];
  int count = snprintf(line, sizeof line, "PUB %s %zu\r\n", subject, size);
  byte_queue_append(frames, line, (size_t)count);
  write_empty_payload(frames, size);
  return (size_t)count;
}

/// The number a MSG line ends with, or 0.
static size_t last_number(const uint8_t *line, size_t count) {
  size_t at = count;
  while (at > 0 && line[at - 1] >= '0' && line[at - 1] <= '9') at -= 1;
  size_t value = 0;
  while (at < count) value = value * 10 + (line[at++] - '0');
  return value;
}

static bool begins(const uint8_t *line, size_t count, const char *word) {
  size_t size = strlen(word);
  return count >= size && memcmp(line, word, size) == 0;
}

static size_t receive(connection *c, byte_range bytes, uint64_t now) {
  size_t taken = 0;
  while (!c->closed) {
    const uint8_t *line = bytes.bytes + taken;
    const uint8_t *end = memchr(line, '\n', bytes.count - taken);
    if (end == NULL || end == line) break;
    size_t count = (size_t)(end - line) - 1;
    size_t used = count + 2;
    if (begins(line, count, "MSG ")) {
      size_t size = last_number(line, count);
      if (bytes.count - taken < used + size + 2) break;
      net.receive_message(c, (byte_range){line + used, size}, now);
      used += size + 2;
    } else if (begins(line, count, "INFO ")) {
      c->open = true;
    } else if (begins(line, count, "PING")) {
      connection_write(c, "PONG\r\n", 6);
    } else if (begins(line, count, "-ERR")) {
      connection_end(c, "nats-server answered with an error");
    }
    taken += used;
  }
  return taken;
}

const plain_wire nats_wire = {"nats", begin, subscribe_to, write_publish, receive};
const plain_wire jetstream_wire = {"jetstream", begin, subscribe_to_stream, write_publish, receive};
