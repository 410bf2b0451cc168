#include "plain.h"

#include <stdlib.h>
#include <string.h>

/// Redis holds its streams in memory, too.
#define KEPT "100000"

/// Where a subscriber is in an answer to XREAD: `*1 *2 $channel *N`, then N times `*2 $id *2 $m $payload`.
enum { in_streams, in_stream, in_channel, in_entries, in_entry, in_id, in_fields, in_field, in_payload };

typedef struct {
  char channel[80];
  char last[40];
  int place;
  long entries;
} reader;

static void begin(connection *c) { connection_write(c, "PING\r\n", 6); }

static void read_on(connection *c) {
  reader *r = c->reader;
  char text[240];
  int count = snprintf(
      text, sizeof text,
      "*8\r\n$5\r\nXREAD\r\n$5\r\nCOUNT\r\n$4\r\n1000\r\n$5\r\nBLOCK\r\n$1\r\n0\r\n$7\r\nSTREAMS\r\n$%zu\r\n%s\r\n$%zu\r\n%s\r\n",
      strlen(r->channel), r->channel, strlen(r->last), r->last);
  r->place = in_streams;
  connection_write(c, text, (size_t)count);
}

static void subscribe(connection *c, const char *channel) {
  reader *r = calloc(1, sizeof *r);
  if (r == NULL) die("out of memory");
  snprintf(r->channel, sizeof r->channel, "%s", channel);
  strcpy(r->last, "$");
  c->reader = r;
  read_on(c);
}

static size_t write_publish(byte_queue *frames, const char *channel, size_t size) {
  char text[240];
  int count = snprintf(
      text, sizeof text,
      "*8\r\n$4\r\nXADD\r\n$%zu\r\n%s\r\n$6\r\nMAXLEN\r\n$1\r\n~\r\n$%zu\r\n" KEPT "\r\n$1\r\n*\r\n$1\r\nm\r\n$%zu\r\n",
      strlen(channel), channel, sizeof KEPT - 1, size);
  byte_queue_append(frames, text, (size_t)count);
  write_empty_payload(frames, size);
  return (size_t)count;
}

/// Takes in one element of an answer: `text` of a string, else `number` elements follow.
static void receive_element(connection *c, byte_range text, long number, uint64_t now) {
  reader *r = c->reader;
  int place = r->place;
  r->place += 1;
  if (place == in_entries) r->entries = number;
  if (place == in_id && text.count < sizeof r->last) {
    memcpy(r->last, text.bytes, text.count);
    r->last[text.count] = 0;
  }
  if (place != in_payload) return;
  net.receive_message(c, text, now);
  r->entries -= 1;
  r->place = in_entry;
  if (r->entries == 0) read_on(c);
}

static size_t receive(connection *c, byte_range bytes, uint64_t now) {
  size_t taken = 0;
  while (!c->closed) {
    const uint8_t *line = bytes.bytes + taken;
    const uint8_t *end = memchr(line, '\n', bytes.count - taken);
    if (end == NULL) break;
    size_t used = (size_t)(end - line) + 1;
    if (line[0] == '-') {
      connection_end(c, "Redis answered with an error");
      break;
    }
    long number = strtol((const char *)line + 1, NULL, 10);
    byte_range text = {line + used, 0};
    if (line[0] == '$' && number >= 0) {
      text.count = (size_t)number;
      if (bytes.count - taken < used + text.count + 2) break;
      used += text.count + 2;
    }
    taken += used;
    if (line[0] == '+') {
      c->open = true;
    } else if (c->reader != NULL) {
      receive_element(c, text, number, now);
    }
  }
  return taken;
}

const plain_wire redis_wire = {"redis", begin, subscribe, write_publish, receive};
