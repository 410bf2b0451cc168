#ifndef _GNU_SOURCE
#define _GNU_SOURCE 1
#endif
#include "csys_udp.h"
#include "csys_net.h"
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <time.h> // linux/errqueue.h needs struct timespec
#include <linux/errqueue.h>
#include <linux/rtnetlink.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/udp.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

// In linux/udp.h, which contradicts netinet/udp.h.
#ifndef UDP_SEGMENT
#define UDP_SEGMENT 103
#endif
#ifndef UDP_GRO
#define UDP_GRO 104
#endif

_Static_assert(sizeof(struct sockaddr_in6) <= sizeof(((sys_place *)0)->words), "an address fits");

static int keep(sys_place *place, const struct sockaddr *from, socklen_t length) {
  if (length > sizeof place->words) return -EAFNOSUPPORT;
  memset(place, 0, sizeof *place);
  memcpy(place->words, from, length);
  place->length = length;
  return 0;
}

int sys_place_find(const char *host, uint16_t port, sys_place *place) {
  char service[8];
  snprintf(service, sizeof service, "%u", port);
  struct addrinfo *found = NULL, hints = {.ai_socktype = SOCK_DGRAM, .ai_flags = AI_NUMERICHOST};
  if (strcmp(host, "localhost") == 0) host = "127.0.0.1";
  if (getaddrinfo(host, service, &hints, &found) || !found) return -EINVAL;
  int bad = keep(place, found->ai_addr, found->ai_addrlen);
  freeaddrinfo(found);
  return bad;
}

uint16_t sys_place_port(const sys_place *place) {
  const struct sockaddr_in *v4 = (const void *)place->words;
  const struct sockaddr_in6 *v6 = (const void *)place->words;
  return ntohs(v4->sin_family == AF_INET ? v4->sin_port : v6->sin6_port);
}

int sys_place_text(const sys_place *place, char *text, size_t room) {
  const struct sockaddr_in *v4 = (const void *)place->words;
  const struct sockaddr_in6 *v6 = (const void *)place->words;
  char host[INET6_ADDRSTRLEN] = "";
  if (v4->sin_family == AF_INET) {
    inet_ntop(AF_INET, &v4->sin_addr, host, sizeof host);
    snprintf(text, room, "%s:%u", host, ntohs(v4->sin_port));
    return ntohl(v4->sin_addr.s_addr) >> 24 == 127 ? SYS_PEER_LOOPBACK : SYS_PEER_REMOTE;
  }
  inet_ntop(AF_INET6, &v6->sin6_addr, host, sizeof host);
  snprintf(text, room, "[%s]:%u", host, ntohs(v6->sin6_port));
  return IN6_IS_ADDR_LOOPBACK(&v6->sin6_addr) ? SYS_PEER_LOOPBACK : SYS_PEER_REMOTE;
}

static void tune(int fd) {
  int one = 1, bytes = 4 << 20;
  setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &bytes, sizeof bytes);
  setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &bytes, sizeof bytes);
  // Without it datagrams come one by one.
  setsockopt(fd, SOL_UDP, UDP_GRO, &one, sizeof one);
  // No fragments (RFC 9000 section 14), so that probes find the path's MTU. The option of the other family fails or is unused.
  int probe = IP_PMTUDISC_PROBE, probe6 = IPV6_PMTUDISC_PROBE;
  setsockopt(fd, IPPROTO_IP, IP_MTU_DISCOVER, &probe, sizeof probe);
  setsockopt(fd, IPPROTO_IPV6, IPV6_MTU_DISCOVER, &probe6, sizeof probe6);
}

int sys_udp_adopt(int fd, sys_place *place) {
  struct sockaddr_storage at;
  int kind = 0;
  socklen_t size = sizeof kind, length = sizeof at;
  if (getsockopt(fd, SOL_SOCKET, SO_TYPE, &kind, &size) || getsockname(fd, (struct sockaddr *)&at, &length))
    return -errno;
  if (kind != SOCK_DGRAM || (at.ss_family != AF_INET && at.ss_family != AF_INET6)) return -EINVAL;
  if (keep(place, (struct sockaddr *)&at, length) || sys_place_port(place) == 0) return -EINVAL;
  int flags = fcntl(fd, F_GETFL);
  if (flags < 0 || fcntl(fd, F_SETFL, flags | O_NONBLOCK) || fcntl(fd, F_SETFD, FD_CLOEXEC)) return -errno;
  tune(fd);
  return 0;
}

int sys_udp_bind(sys_place *place) {
  const struct sockaddr *at = (const void *)place->words;
  int one = 1;
  int fd = socket(at->sa_family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (fd < 0) return -errno;
  if (at->sa_family == AF_INET6) setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &one, sizeof one);
  tune(fd);
  struct sockaddr_storage bound;
  socklen_t length = sizeof bound;
  if (bind(fd, at, place->length) || getsockname(fd, (struct sockaddr *)&bound, &length)) {
    int e = errno;
    close(fd);
    return -e;
  }
  keep(place, (struct sockaddr *)&bound, length);
  return fd;
}

union control {
  struct cmsghdr aligned;
  char bytes[128];
};

void sys_udp_track_paths(int fd, int v6) {
  int one = 1;
  setsockopt(fd, v6 ? IPPROTO_IPV6 : IPPROTO_IP, v6 ? IPV6_RECVPKTINFO : IP_PKTINFO, &one, sizeof one);
}

void sys_udp_track_errors(int fd, int v6) {
  int one = 1;
  setsockopt(fd, v6 ? IPPROTO_IPV6 : IPPROTO_IP, v6 ? IPV6_RECVERR : IP_RECVERR, &one, sizeof one);
}

static int is_option(const struct cmsghdr *head, int level, int type) {
  return head->cmsg_level == level && head->cmsg_type == type;
}

ssize_t sys_udp_refused(int fd, void *to, size_t room) {
  union control control;
  struct iovec part = {to, room};
  struct msghdr message = {
      .msg_iov = &part, .msg_iovlen = 1, .msg_control = control.bytes, .msg_controllen = sizeof control.bytes};
  ssize_t got = recvmsg(fd, &message, MSG_ERRQUEUE);
  if (got < 0) return -errno;
  for (struct cmsghdr *head = CMSG_FIRSTHDR(&message); head; head = CMSG_NXTHDR(&message, head)) {
    if (!is_option(head, IPPROTO_IP, IP_RECVERR) && !is_option(head, IPPROTO_IPV6, IPV6_RECVERR)) continue;
    if (((const struct sock_extended_err *)CMSG_DATA(head))->ee_errno == ECONNREFUSED) return got;
  }
  return 0;
}

static void add_option(struct msghdr *message, int level, int type, const void *value, size_t size) {
  struct cmsghdr *head = (void *)((char *)message->msg_control + message->msg_controllen);
  *head = (struct cmsghdr){.cmsg_len = CMSG_LEN(size), .cmsg_level = level, .cmsg_type = type};
  memcpy(CMSG_DATA(head), value, size);
  message->msg_controllen += CMSG_SPACE(size);
}

ssize_t sys_udp_send(int fd, const void *from, size_t count, uint16_t segment, const sys_place *to, const sys_place *source) {
  union control control = {.bytes = {0}};
  struct iovec part = {(void *)from, count};
  struct msghdr message = {
      .msg_name = (void *)to->words, .msg_namelen = to->length, .msg_iov = &part, .msg_iovlen = 1, .msg_control = control.bytes};
  if (segment != 0 && count > segment) add_option(&message, SOL_UDP, UDP_SEGMENT, &segment, sizeof segment);
  if (source->length == sizeof(struct sockaddr_in)) {
    struct in_pktinfo info = {.ipi_spec_dst = ((const struct sockaddr_in *)source->words)->sin_addr};
    add_option(&message, IPPROTO_IP, IP_PKTINFO, &info, sizeof info);
  } else if (source->length != 0) {
    struct in6_pktinfo info = {.ipi6_addr = ((const struct sockaddr_in6 *)source->words)->sin6_addr};
    add_option(&message, IPPROTO_IPV6, IPV6_PKTINFO, &info, sizeof info);
  }
  ssize_t sent;
  do sent = sendmsg(fd, &message, MSG_NOSIGNAL);
  while (sent < 0 && errno == EINTR);
  if (sent < 0 && segment != 0 && count > segment && (errno == EIO || errno == EINVAL || errno == EMSGSIZE)) {
    // The device cannot cut them (udp(7)), or an MTU probe among them is too long: one by one.
    for (size_t at = 0; at < count; at += segment) {
      size_t part = count - at < segment ? count - at : segment;
      ssize_t one = sys_udp_send(fd, (const char *)from + at, part, 0, to, source);
      if (at == 0 && sys_is_again(one)) return one;
    }
    return (ssize_t)count;
  }
  return sent < 0 ? -errno : sent;
}

ssize_t sys_udp_receive(int fd, void *to, size_t room, sys_place *from, sys_place *destination, uint16_t *segment) {
  union control control;
  struct sockaddr_storage who;
  struct iovec part = {to, room};
  struct msghdr message = {.msg_name = &who,
                           .msg_namelen = sizeof who,
                           .msg_iov = &part,
                           .msg_iovlen = 1,
                           .msg_control = control.bytes,
                           .msg_controllen = sizeof control.bytes};
  ssize_t got;
  do got = recvmsg(fd, &message, 0);
  while (got < 0 && errno == EINTR);
  *segment = 0;
  if (got < 0) return -errno;
  if (keep(from, (struct sockaddr *)&who, message.msg_namelen)) return -EAFNOSUPPORT;
  for (struct cmsghdr *head = CMSG_FIRSTHDR(&message); head; head = CMSG_NXTHDR(&message, head)) {
    if (is_option(head, IPPROTO_IP, IP_PKTINFO))
      ((struct sockaddr_in *)destination->words)->sin_addr = ((const struct in_pktinfo *)CMSG_DATA(head))->ipi_addr;
    if (is_option(head, IPPROTO_IPV6, IPV6_PKTINFO))
      ((struct sockaddr_in6 *)destination->words)->sin6_addr = ((const struct in6_pktinfo *)CMSG_DATA(head))->ipi6_addr;
    if (!is_option(head, SOL_UDP, UDP_GRO)) continue;
    int size;
    memcpy(&size, CMSG_DATA(head), sizeof size);
    *segment = (uint16_t)size;
  }
  return got;
}

int sys_route_watch(void) {
  struct sockaddr_nl groups = {
      .nl_family = AF_NETLINK, .nl_groups = RTMGRP_IPV4_IFADDR | RTMGRP_IPV4_ROUTE | RTMGRP_IPV6_IFADDR | RTMGRP_IPV6_ROUTE};
  int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_NONBLOCK | SOCK_CLOEXEC, NETLINK_ROUTE);
  if (fd < 0) return -errno;
  if (bind(fd, (struct sockaddr *)&groups, sizeof groups) == 0) return fd;
  int e = errno;
  close(fd);
  return -e;
}
