#pragma once
// Sockets as the loop needs them: non-blocking, close-on-exec, errors as -errno in the return value
// so that no errno crosses the language border. Datagrams: csys_udp.h.
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

enum { SYS_PEER_REMOTE = 0, SYS_PEER_LOOPBACK = 1, SYS_PEER_UNIX = 2 };

/// The IP addresses of interfaces that are up, one a line, without link-local ones; what has no room is left out. 0 or -errno.
int sys_own_addresses(char *text, size_t room);
/// Host is an IPv4 or IPv6 literal or "localhost"; port 0 picks one, *bound tells which.
int sys_listen_tcp(const char *host, uint16_t port, uint16_t *bound);
/// A socket file nobody answers on is removed first; the new one has mode 0600.
int sys_listen_unix(const char *path);
/// The same, but takes the place of a socket that listens at `path`: bound beside it, renamed over it, so that at every moment
/// one of both answers there.
int sys_listen_unix_replacing(const char *path);
/// Makes an inherited descriptor close-on-exec and non-blocking. 0, or -ENOTSOCK, -EINVAL (no listening
/// TCP socket) and the like; `text` gets its address.
int sys_adopt_listener(int fd, char *text, size_t room);
/// 1 when `fd` is bound to this address; port 0 stands for any.
int sys_is_bound_to(int fd, const char *host, uint16_t port);
/// Another descriptor of the same socket, close-on-exec, or -errno.
int sys_duplicate(int fd);
/// A UDP socket for an IPv4 multicast group on the one interface with the address `own`, or -errno. Others may have the same
/// port, and get the same datagrams.
int sys_open_group(const char *group, uint16_t port, const char *own);
/// Sends one datagram to the group. Bytes sent, or -errno.
ssize_t sys_send_group(int fd, const char *group, uint16_t port, const void *from, size_t count);
/// Accepts one connection: TCP gets TCP_NODELAY and keepalive probes. `text` gets the peer's address,
/// `kind` one of SYS_PEER_*, `uid` the peer's user on a Unix socket.
int sys_accept(int fd, char *text, size_t room, int *kind, uint32_t *uid);
/// Looks a name up, which blocks, and writes its IP addresses, one a line; what has no room is left out. Returns NULL, or the
/// cause of a failure in a text that is valid for ever.
const char *sys_find_addresses(const char *host, char *text, size_t room);
/// Starts a connection to an IP address. 0 or more: the descriptor.
int sys_connect_tcp(const char *host, uint16_t port, int *kind);
/// The same from the port `own` of this machine, where a socket may listen that `sys_share_port` was called for.
int sys_connect_tcp_from(uint16_t own, const char *host, uint16_t port, int *kind);
/// Sets TCP's keepalive: seconds of silence until the first probe, seconds between probes, and how many may stay unanswered.
void sys_probe_path(int fd, int idle, int gap, int probes);
/// Restores the keepalive of a new socket.
void sys_probe_path_rarely(int fd);
/// The bytes that the peer's host has yet to acknowledge, or -errno. -ETIMEDOUT: a retransmission timer has expired, or probes
/// are unanswered.
int sys_unacknowledged(int fd);
/// Lets this user's connections leave from the port that the socket listens at. 0 or -errno.
int sys_share_port(int fd);
int sys_connect_unix(const char *path);
/// 0 when a started connection stands, else -errno.
int sys_connect_result(int fd);

/// Bytes moved, 0 at the end of the stream, or -errno. Never raises SIGPIPE.
ssize_t sys_recv(int fd, void *to, size_t room);
ssize_t sys_send(int fd, const void *from, size_t count);
void sys_quickack(int fd);
/// At most this many descriptors travel with one message.
enum sys_descriptors { SYS_MAXIMUM_DESCRIPTORS = 16 };
/// Bytes and the descriptors that go with them (SCM_RIGHTS, unix(7)), as one message. Bytes sent or -errno.
ssize_t sys_send_descriptors(int fd, const void *from, size_t count, const int *descriptors, int n);
/// Bytes received, with the descriptors that came with them: close-on-exec, the caller's to close. -EMSGSIZE when more came
/// than there is room for.
ssize_t sys_recv_descriptors(int fd, void *to, size_t room, int *descriptors, int *n);
/// 1 when there is something to read or the peer has closed, 0 when the time is over, or -errno.
int sys_wait_readable(int fd, int milliseconds);
void sys_shutdown_write(int fd);
void sys_close(int fd);
int sys_is_again(ssize_t negative);
int sys_is_descriptor_shortage(ssize_t negative);

int sys_process_id(void);

void sys_wake(int eventfd);
void sys_ignore_sigpipe(void);
/// Raises the soft limit on open files to the hard one; returns the limit now in force.
uint64_t sys_raise_file_limit(void);
/// Epoll wait in milliseconds; a signal counts as no event.
struct epoll_event;
int sys_epoll_wait(int ep, struct epoll_event *events, int room, int milliseconds);
/// The text of an errno, thread-safe; valid for ever.
const char *sys_error_text(int positive);

/// Starts a detached thread with a name and 1 MiB of stack. 0 or errno.
typedef void *(*sys_thread_main)(void *);
int sys_thread_start(sys_thread_main main, void *argument, const char *name);
/// Small number that differs between living threads.
uint64_t sys_thread_id(void);

/// A mutex and a condition for the few places where a thread waits for a loop.
void *sys_gate_new(void);
void sys_gate_free(void *gate);
void sys_gate_lock(void *gate);
void sys_gate_unlock(void *gate);
void sys_gate_signal(void *gate);
/// Waits until signalled or the monotonic time; 1 when the time has passed. Locked before and after.
int sys_gate_wait(void *gate, int64_t until_ns);
void sys_unlink(const char *path);
/// Asks the system's name servers for the TXT records of a name; blocks. Bytes of the answer as it came (RFC 1035), 0 when there
/// is none, or -errno.
ssize_t sys_query_texts(const char *name, void *to, size_t room);
