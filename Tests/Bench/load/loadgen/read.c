#include "client.h"
#include "modes.h"

#include <string.h>

static uint64_t messages, bytes, last, gaps;

static void receive_message(client *from, byte_range message, uint64_t now) {
  (void)from, (void)now;
  uint64_t sequence = find_varint(message, 1);
  if (sequence != last + 1) gaps += 1;
  last = sequence;
  messages += 1;
  bytes += find_bytes(message, 2).count;
}

int run_read(const options *o) {
  if (o->run == 0 || o->messages == 0) die("read wants --run and --messages of an earlier publish");
  network_start(o, receive_message);
  client *reader = client_open(o->port, "/posthouse.v1.ChannelService/Read", NULL);
  byte_queue request = {0}, frame = {0};
  char name[200];
  channel_name(name, sizeof name, o, o->run, 0);
  write_bytes_field(&request, 1, name, strlen(name));
  write_varint_field(&request, 2, 1);
  write_grpc_frame(&frame, &request);
  cpu_account from = cpu_account_read(&o->server);
  client_send(reader, byte_queue_first(&frame), byte_queue_count(&frame));
  while (messages < o->messages && !reader->closed) network_turn(5000000);
  cpu_account to = cpu_account_read(&o->server);
  printf(
      "{\"mode\":\"read\",\"messages\":%lu,\"mb_per_s\":%.1f,\"gaps\":%lu,\"lost\":%lu", messages,
      (double)bytes / 1e6 / (to.at - from.at), gaps,
      messages < o->messages ? o->messages - messages : 0);
  printf(",\"errs\":%lu,\"err\":\"%s\"", net.errors, net.last_error);
  cpu_account_print(stdout, from, to);
  puts("}");
  return 0;
}
