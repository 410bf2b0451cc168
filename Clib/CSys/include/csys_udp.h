#pragma once
// Datagrams as the loop needs them; errors as in csys_net.h.
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/// An IPv4 or IPv6 socket address, as the kernel has it.
typedef struct {
  uint32_t words[7];
  uint32_t length;
} sys_place;

/// Finds an address. Host is a literal or "localhost". 0 or -errno.
int sys_place_find(const char *host, uint16_t port, sys_place *place);
/// Writes `10.0.0.7:443` or `[::1]:443`; returns one of SYS_PEER_*.
int sys_place_text(const sys_place *place, char *text, size_t room);
uint16_t sys_place_port(const sys_place *place);

/// A bound UDP socket, with room for 4 MiB each way if the kernel allows it, that sends no fragments; `place` gets the real port.
int sys_udp_bind(sys_place *place);
/// Makes a descriptor that came from elsewhere such a socket. 0 or -errno: it is no bound UDP socket; it stays open.
int sys_udp_adopt(int fd, sys_place *place);
/// Makes `sys_udp_receive` report destination addresses.
void sys_udp_track_paths(int fd, int v6);
/// Makes the kernel queue ICMP errors for `sys_udp_refused`.
void sys_udp_track_errors(int fd, int v6);
/// Takes one queued error. Returns the length of the datagram's start that a "port unreachable" quotes, 0 for other errors.
ssize_t sys_udp_refused(int fd, void *to, size_t room);
/// Sends bytes as datagrams of `segment` bytes, the last one shorter (UDP GSO); 0: as one. A `source` of length 0 leaves the
/// source address to the kernel.
ssize_t sys_udp_send(int fd, const void *from, size_t count, uint16_t segment, const sys_place *to, const sys_place *source);
/// Receives datagrams of one sender; `segment` is the length of each but the last (UDP GRO), 0 when there is one. If the socket
/// tracks paths, the IP address in `destination` is overwritten.
ssize_t sys_udp_receive(int fd, void *to, size_t room, sys_place *from, sys_place *destination, uint16_t *segment);
/// A socket that gets a message whenever an address or a route of this machine changes (rtnetlink(7)), or -errno.
int sys_route_watch(void);
