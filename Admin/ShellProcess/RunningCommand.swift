package import Base
internal import Dispatch
internal import Glibc
internal import Report

/// One run of a command. It writes the input while it reads both outputs, so that no full pipe can block the others.
///
/// SAFETY: one task at a time calls `next` and `supply`. Any thread may call `terminate`.
package final class RunningCommand: @unchecked Sendable {
  package enum Event: Sendable {
    /// All input so far is written. Answer with `supply`.
    case needsInput
    case output([UInt8])
    case errors([UInt8])
    /// The last event. `leftOutputOpen`: a background process could still have written to standard output.
    case ended(CommandExit, leftOutputOpen: Bool)
  }

  /// Seconds between SIGTERM and SIGKILL. AgentKit gives a cancelled handler five.
  private static let killSeconds = 2
  /// After the command's exit, its background processes are killed once standard output has been silent for so long.
  private static let linger = Duration.seconds(1)
  /// The precision of `linger`, and of an exit without `ProcessGroup.exitDescriptor`.
  private static let pollMilliseconds: Int32 = 100

  private let group: ProcessGroup
  /// Waiting must not block a thread of Swift's cooperative pool.
  private let queue = DispatchQueue(label: "command")
  private let isTerminating = Lock(false)
  /// Each pipe is nil once it is closed.
  private var input: Descriptor?
  private var output: Descriptor?
  private var errors: Descriptor?
  private var unwritten: ArraySlice<UInt8> = []
  /// The start of the silence after the leader's exit.
  private var silentSince: ContinuousClock.Instant?
  private var events = Fifo<Event>()

  package init(_ program: Executable, environment: [String: String]) throws(Fault) {
    let inputPipe = try Descriptor.pipe()
    let outputPipe = try Descriptor.pipe()
    let errorPipe = try Descriptor.pipe()
    _ = fcntl(inputPipe.writer.number, F_SETFL, O_NONBLOCK)
    group = try ProcessGroup(
      program, streams: [inputPipe.reader, outputPipe.writer, errorPipe.writer],
      environment: environment)
    input = inputPipe.writer
    output = outputPipe.reader
    errors = errorPipe.reader
  }

  /// Gives the command more input; nil: the end of its input.
  package func supply(_ bytes: [UInt8]?) {
    unwritten = bytes?[...] ?? []
    if bytes == nil { input = nil }
  }

  /// Sends SIGTERM to the process group, and later SIGKILL. `ended` follows, without further output.
  package func terminate() {
    if isTerminating.withLock({ exchange(&$0, with: true) }) { return }
    group.send(SIGTERM)
    DispatchQueue.global().asyncAfter(deadline: .now() + .seconds(Self.killSeconds)) {
      [weak group] in group?.send(SIGKILL)
    }
  }

  /// Waits for the next event, also in a cancelled task. Call it until `ended`, which reaps the process.
  package func next() async -> Event {
    await withCheckedContinuation { continuation in
      queue.async { [self] in
        while true {
          if let event = events.pop() { return continuation.resume(returning: event) }
          advance()
        }
      }
    }
  }

  private func advance() {
    // The input of a terminated command stays open, or the command could take a part of its request for the whole.
    let isLive = !isTerminating.withLock { $0 }
    if isLive, input != nil, unwritten.isEmpty { return events.append(.needsInput) }
    var watched = [
      Self.watch(isLive ? input : nil, POLLOUT), Self.watch(output, POLLIN),
      Self.watch(errors, POLLIN),
      Self.watch(silentSince == nil ? group.exitDescriptor : nil, POLLIN),
    ]
    guard poll(&watched, nfds_t(watched.count), Self.pollMilliseconds) >= 0 else { return }
    if watched[0].revents != 0 { writeInput() }
    if watched[1].revents != 0, let chunk = Self.read(&output), isLive {
      events.append(.output(chunk))
      silentSince = nil
    }
    if watched[2].revents != 0, let chunk = Self.read(&errors) { events.append(.errors(chunk)) }
    guard group.hasLeaderExited else { return }
    let since = silentSince ?? .now
    silentSince = since
    if output == nil && errors == nil || since + Self.linger < .now {
      events.append(.ended(group.reap(), leftOutputOpen: output != nil))
    }
  }

  private func writeInput() {
    guard let pipe = input else { return }
    let count = unwritten.withUnsafeBytes { write(pipe.number, $0.baseAddress, $0.count) }
    if count >= 0 {
      unwritten = unwritten.dropFirst(count)
    } else if errno != EAGAIN, errno != EINTR {
      // A command need not read its input.
      supply(nil)
    }
  }

  private static func watch(_ file: Descriptor?, _ event: Int32) -> pollfd {
    pollfd(fd: file?.number ?? -1, events: Int16(event), revents: 0)
  }

  /// Reads from a pipe that is ready, and closes it at its end.
  private static func read(_ pipe: inout Descriptor?) -> [UInt8]? {
    guard let chunk = pipe.flatMap({ readChunk(from: $0.number) }) else { return nil }
    if chunk.isEmpty { pipe = nil }
    return chunk.isEmpty ? nil : chunk
  }
}
