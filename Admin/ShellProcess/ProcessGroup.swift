internal import Base
internal import CProcess
internal import Glibc
internal import Report

/// How a command has ended.
package enum CommandExit: Equatable, Sendable {
  case status(Int32)
  case signal(Int32)

  /// EX_TEMPFAIL of sysexits.h, or a signal such as a service manager or the kernel's OOM killer sends.
  package var isTemporary: Bool {
    [.status(75), .signal(SIGTERM), .signal(SIGKILL)].contains(self)
  }
}

/// An open file, which closes when it is released.
final class Descriptor: Sendable {
  let number: Int32
  init(_ number: Int32) { self.number = number }
  deinit { close(number) }

  static func pipe() throws(Fault) -> (reader: Descriptor, writer: Descriptor) {
    var ends: [Int32] = [-1, -1]
    guard Glibc.pipe(&ends) == 0 else {
      throw Fault(.unavailable, "cannot make a pipe for the command: \(reason(errno))")
    }
    for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
    return (Descriptor(ends[0]), Descriptor(ends[1]))
  }
}

/// A child and the processes that it starts. They do not outlive this process, even if it is killed.
final class ProcessGroup: Sendable {
  /// Readable once the leader has exited; nil where the kernel has no such descriptors.
  let exitDescriptor: Descriptor?
  private let id: pid_t
  /// Both ends of an idle pipe. When the first closes, the kernel kills the group. PR_SET_PDEATHSIG would reach only the leader.
  private let lifeline: (reader: Descriptor, writer: Descriptor)
  /// Until the leader is reaped, no other group can get its id.
  private let isReaped = Lock(false)

  init(_ program: Executable, streams: [Descriptor], environment: [String: String]) throws(Fault) {
    defer { withExtendedLifetime(streams) {} }
    lifeline = try Descriptor.pipe()
    id = try program.spawn(streams: streams.map(\.number), environment: environment)
    process_kill_group_on_close(lifeline.reader.number, id)
    process_kill_group_on_close(lifeline.writer.number, id)
    let descriptor = process_exit_descriptor(id)
    exitDescriptor = descriptor < 0 ? nil : Descriptor(descriptor)
  }

  var hasLeaderExited: Bool {
    var facts = siginfo_t()
    return waitid(P_PID, id_t(id), &facts, WEXITED | WNOHANG | WNOWAIT) != 0 || facts.si_signo != 0
  }

  func send(_ signal: Int32) { isReaped.withLock { if !$0 { kill(-id, signal) } } }

  /// Kills what is left of the group, and waits for the leader.
  func reap() -> CommandExit {
    send(SIGKILL)
    isReaped.withLock { $0 = true }
    var status = SIGKILL
    while waitpid(id, &status, 0) < 0, errno == EINTR {}
    // As a container's first process, this one inherits the group's orphans.
    while getpid() == 1, waitpid(-id, nil, 0) > 0 {}
    return status & 0x7f == 0 ? .status(status >> 8 & 0xff) : .signal(status & 0x7f)
  }
}
