#include "broker.h"

#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

// A frame: type u8, channel u16, size u32, payload, 0xce. A method's payload begins with class u16 and method u16.
enum { frame_method = 1, frame_header = 2, frame_body = 3, head_bytes = 7, frame_max = 131072 };
enum {
  connection_start = 10 << 16 | 10,
  connection_start_ok = 10 << 16 | 11,
  connection_tune = 10 << 16 | 30,
  connection_tune_ok = 10 << 16 | 31,
  connection_open = 10 << 16 | 40,
  channel_open = 20 << 16 | 10,
  queue_declare = 50 << 16 | 10,
  queue_purge = 50 << 16 | 30,
  basic_publish = 60 << 16 | 40,
  basic_ack = 60 << 16 | 80,
  confirm_select = 85 << 16 | 10,
};

/// Arguments of a method, from a literal. A string follows its length, which is written in octal.
#define ARGUMENTS(text) ((byte_range){(const uint8_t *)(text), sizeof(text) - 1})
#define QUEUE "\4acks"

static void put_number(byte_queue *out, uint64_t value, int bytes) {
  while (bytes-- > 0) byte_queue_append(out, &(uint8_t){(uint8_t)(value >> 8 * bytes)}, 1);
}

static uint64_t number_at(const uint8_t *at, int bytes) {
  uint64_t value = 0;
  while (bytes-- > 0) value = value << 8 | *at++;
  return value;
}

static void begin_frame(byte_queue *out, int type, int channel, size_t size) {
  put_number(out, (uint64_t)type << 48 | (uint64_t)channel << 32 | size, head_bytes);
}

static void end_frame(byte_queue *out, byte_range rest) {
  byte_queue_append(out, rest.bytes, rest.count);
  put_number(out, 0xce, 1);
}

static void put_method(byte_queue *out, uint32_t method, byte_range arguments) {
  begin_frame(out, frame_method, method < channel_open ? 0 : 1, 4 + arguments.count);
  put_number(out, method, 4);
  end_frame(out, arguments);
}

/// Returns the size of the first frame; 0: the frame is incomplete.
static size_t frame_bytes(const byte_queue *in) {
  if (byte_queue_count(in) < head_bytes) return 0;
  size_t size = head_bytes + number_at(byte_queue_first(in) + 3, 4) + 1;
  return byte_queue_count(in) < size ? 0 : size;
}

/// Returns the method of the first frame; 0: the frame has none.
static uint64_t method_of(const byte_queue *in) {
  const uint8_t *frame = byte_queue_first(in);
  return frame[0] == frame_method && frame_bytes(in) > head_bytes + 4 ? number_at(frame + head_bytes, 4) : 0;
}

static void expect(int fd, uint32_t method) {
  byte_queue in = {0};
  while (frame_bytes(&in) == 0) {
    uint8_t bytes[4096];
    poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, 60000);
    ssize_t count = recv(fd, bytes, sizeof bytes, 0);
    if (count <= 0) die("RabbitMQ does not answer");
    byte_queue_append(&in, bytes, (size_t)count);
  }
  if (method_of(&in) != method) die("RabbitMQ refuses a request");
  byte_queue_free(&in);
}

static void tell(int fd, uint32_t method, byte_range arguments) {
  byte_queue out = {0};
  put_method(&out, method, arguments);
  if (write(fd, byte_queue_first(&out), byte_queue_count(&out)) < 0) die("write");
  byte_queue_free(&out);
}

/// Sends a method and waits for its `-ok`, which has the next number.
static void call(int fd, uint32_t method, byte_range arguments) {
  tell(fd, method, arguments);
  expect(fd, method + 1);
}

static void begin(int fd, int publisher) {
  if (write(fd, "AMQP\0\0\11\1", 8) < 0) die("write");
  expect(fd, connection_start);
  // No client properties; the account that a new broker has.
  tell(fd, connection_start_ok, ARGUMENTS("\0\0\0\0" "\5PLAIN" "\0\0\0\14\0guest\0guest" "\5en_US"));
  expect(fd, connection_tune);
  // One channel, `frame_max`, no heartbeats.
  tell(fd, connection_tune_ok, ARGUMENTS("\0\1" "\0\2\0\0" "\0\0"));
  call(fd, connection_open, ARGUMENTS("\1/" "\0\0"));
  call(fd, channel_open, ARGUMENTS("\0"));
  call(fd, confirm_select, ARGUMENTS("\0"));
}

/// Declares a durable quorum queue, whose leader is the node that is asked, and drops the messages of earlier runs.
static void prepare(const options *o, int *ports) {
  if (o->size > frame_max - head_bytes - 1) die("--size is more than one AMQP frame");
  int fd = socket_connect(o->host, o->port);
  if (fd < 0) die("connect");
  begin(fd, 0);
  call(fd, queue_declare, ARGUMENTS("\0\0" QUEUE "\2" "\0\0\0\30" "\14x-queue-type" "S\0\0\0\6quorum"));
  call(fd, queue_purge, ARGUMENTS("\0\0" QUEUE "\0"));
  close(fd);
}

static void publish(byte_queue *out, int channel, int publisher, const uint8_t *payload, size_t size) {
  // The default exchange; mandatory, so that a message without a queue comes back and counts as refused.
  put_method(out, basic_publish, ARGUMENTS("\0\0" "\0" QUEUE "\1"));
  begin_frame(out, frame_header, 1, 15);
  put_number(out, 60 << 16, 4);
  put_number(out, size, 8);
  end_frame(out, ARGUMENTS("\20\0" "\2"));  // delivery mode: persistent
  begin_frame(out, frame_body, 1, size);
  end_frame(out, (byte_range){payload, size});
}

static broker_answer receive(byte_queue *in, byte_queue *out, uint64_t answered) {
  size_t size = frame_bytes(in);
  if (size == 0) return (broker_answer){.is_incomplete = true};
  uint64_t method = method_of(in);
  broker_answer answer = {.answers = method != 0, .is_refusal = method != basic_ack};
  if (method == basic_ack && size >= head_bytes + 14) {
    // The delivery tag u64, and a flag: all publishes up to the tag are meant.
    const uint8_t *arguments = byte_queue_first(in) + head_bytes + 4;
    uint64_t tag = number_at(arguments, 8);
    if ((arguments[8] & 1) != 0 && tag > answered) answer.answers = tag - answered;
  }
  byte_queue_consume(in, size);
  return answer;
}

const broker amqp_broker = {"amqp", prepare, begin, publish, receive};
