#include "broker.h"

#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

static const char hello[] = "CONNECT {\"verbose\":false,\"pedantic\":false}\r\n";

/// Creates a stream, and returns the client port of its leader.
static int create_stream(const options *o, const char *name, const char *subjects) {
  static const char key[] = "\"leader\":\"";
  char stream[200];
  int size = snprintf(
      stream, sizeof stream, "{\"name\":\"%s\",\"subjects\":[\"%s\"],\"storage\":\"file\",\"num_replicas\":3}", name, subjects);
  // A cluster that has just started elects its leaders first. The same stream again changes nothing.
  for (int attempt = 0; attempt < 300; attempt++) {
    int fd = socket_connect(o->host, o->port);
    if (fd < 0) die("connect");
    dprintf(
        fd, "%sSUB api 1\r\nPUB $JS.API.STREAM.CREATE.%s api %d\r\n%s\r\nPUB $JS.API.STREAM.INFO.%s api 0\r\n\r\n",
        hello, name, size, stream, name);
    usleep(attempt == 0 ? 10000 : 100000);
    char text[16384] = {0};
    const char *leader = recv(fd, text, sizeof text - 1, MSG_DONTWAIT) > 0 ? strstr(text, key) : NULL;
    close(fd);
    if (leader != NULL) return atoi(leader + strlen(key));
  }
  die("the stream has no leader after 30 s");
  return 0;
}

/// The two layouts use the same subjects, so one cluster can serve only one of them.
static void prepare(const options *o, int *ports) {
  for (int channel = 0; channel < o->channels; channel++) {
    if (o->stream_per_channel) {
      char name[32], subject[32];
      snprintf(name, sizeof name, "ACKS%d", channel);
      snprintf(subject, sizeof subject, "acks.%d", channel);
      ports[channel] = create_stream(o, name, subject);
    } else {
      ports[channel] = channel == 0 ? create_stream(o, "ACKS", "acks.*") : ports[0];
    }
  }
}

static void begin(int fd, int inbox) { dprintf(fd, "%sSUB inbox.%d 1\r\n", hello, inbox); }

static void publish(byte_queue *out, int channel, int inbox, const uint8_t *payload, size_t size) {
  char line[80];
  int count = snprintf(line, sizeof line, "PUB acks.%d inbox.%d %zu\r\n", channel, inbox, size);
  byte_queue_append(out, line, (size_t)count);
  byte_queue_append(out, payload, size);
  byte_queue_append(out, "\r\n", 2);
}

static broker_answer receive(byte_queue *in, byte_queue *out, uint64_t answered) {
  const uint8_t *line = byte_queue_first(in);
  const uint8_t *end = byte_queue_count(in) > 0 ? memchr(line, '\n', byte_queue_count(in)) : NULL;
  if (end == NULL) return (broker_answer){.is_incomplete = true};
  size_t count = (size_t)(end - line) + 1;
  broker_answer answer = {0};
  // The payload of an acknowledgement is one line of JSON.
  if (line[0] == '{') answer = (broker_answer){.answers = 1, .is_refusal = memmem(line, count, "\"error\"", 7) != NULL};
  if (count > 4 && memcmp(line, "PING", 4) == 0) byte_queue_append(out, "PONG\r\n", 6);
  byte_queue_consume(in, count);
  return answer;
}

const broker jetstream_broker = {"jetstream", prepare, begin, publish, receive};
