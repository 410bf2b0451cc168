#include "csys_flow.h"
#include <errno.h>
// The `tcp_info` of <netinet/tcp.h> ends before the fields that are read here.
#include <linux/tcp.h>
#include <netinet/in.h>
#include <sys/socket.h>

int sys_read_flow(int fd, struct sys_flow *flow) {
  struct tcp_info info = {0};
  socklen_t size = sizeof info;
  if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &size) != 0) return -errno;
  *flow = (struct sys_flow){
      .acknowledged_bytes = (int64_t)info.tcpi_bytes_acked,
      .unsent_bytes = info.tcpi_notsent_bytes,
      .busy_us = (int64_t)info.tcpi_busy_time,
      .shortest_round_trip_us = info.tcpi_min_rtt == UINT32_MAX ? 0 : info.tcpi_min_rtt,
      .sent_segments = info.tcpi_data_segs_out,
      .lost_segments = info.tcpi_total_retrans - info.tcpi_dsack_dups,
  };
  return 0;
}

void sys_limit_unsent(int fd, int bytes) { setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &bytes, sizeof bytes); }

int sys_use_bbr(int fd) { return setsockopt(fd, IPPROTO_TCP, TCP_CONGESTION, "bbr", 3) == 0 ? 0 : -errno; }
