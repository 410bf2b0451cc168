package import Base
internal import CProcess
internal import Glibc
internal import Report

/// The arguments, the input and the signals of this process.
package enum OwnProcess {
  /// False if Swift has replaced bytes of an argument because they are not UTF-8.
  package static var hasTextArguments: Bool {
    (1..<Int(CommandLine.argc)).allSatisfy { index in
      CommandLine.unsafeArgv[index].flatMap { String(validatingCString: $0) } != nil
    }
  }

  /// Keeps unprivileged children from reading this process's environment and memory. Returns false if the kernel refuses.
  package static func hideMemory() -> Bool { process_hide_memory() == 0 }

  /// Reads standard input from its present position to its end. Throws `too_large` beyond `limit` bytes.
  package static func readInput(limit: Int) throws(Fault) -> [UInt8] {
    try readToEnd(STDIN_FILENO, named: "standard input", limit: limit)
  }

  /// Passes each SIGINT, SIGTERM and SIGHUP to `receive`, on a thread of its own. A signal that is ignored, as under nohup,
  /// stays ignored. Call this before any other thread starts.
  package static func watchStopSignals(_ receive: @escaping @Sendable (Int32) -> Void) {
    var watched = sigset_t()
    for number in [SIGINT, SIGTERM, SIGHUP] {
      var action = sigaction()
      sigaction(number, nil, &action)
      if action.__sigaction_handler.sa_handler == nil { sigaddset(&watched, number) }
    }
    pthread_sigmask(SIG_BLOCK, &watched, nil)
    WorkerThread.detach(named: "signals") { [watched] in
      var watched = watched
      var number: Int32 = 0
      while sigwait(&watched, &number) == 0 { receive(number) }
    }
  }

  /// Dies of a watched signal. A shell stops its script only if the command has ended in this way.
  package static func die(of number: Int32) -> Never {
    var one = sigset_t()
    sigaddset(&one, number)
    pthread_sigmask(SIG_UNBLOCK, &one, nil)
    raise(number)
    // The kernel takes no default action on PID 1.
    _exit(128 + number)
  }
}

func readToEnd(_ descriptor: Int32, named name: String, limit: Int) throws(Fault) -> [UInt8] {
  var bytes: [UInt8] = []
  while bytes.count <= limit {
    var ready = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
    if let chunk = readChunk(from: descriptor) {
      if chunk.isEmpty { return bytes }
      bytes += chunk
    } else if errno == EAGAIN || errno == EINTR {
      poll(&ready, 1, -1)
    } else {
      throw Fault(.usage, "cannot read \(name): \(reason(errno))")
    }
  }
  throw Fault(.tooLarge, "\(name) has more than \(limit) bytes")
}

/// Reads up to a pipe's capacity. Empty: the end of the input; nil: see `errno`.
func readChunk(from descriptor: Int32) -> [UInt8]? {
  var result = 0
  let chunk = [UInt8](unsafeUninitializedCapacity: 64 << 10) { buffer, count in
    result = read(descriptor, buffer.baseAddress, buffer.count)
    count = max(result, 0)
  }
  return result < 0 ? nil : chunk
}

func reason(_ code: Int32) -> String { String(cString: strerror(code)) }

extension ArraySlice<UInt8> {
  /// The first index of a byte. In unoptimised targets, `firstIndex` is too slow for a large payload.
  package func position(of byte: UInt8) -> Int? {
    withUnsafeBytes { bytes in
      guard let base = bytes.baseAddress, let found = memchr(base, Int32(byte), bytes.count)
      else { return nil }
      return startIndex + base.distance(to: UnsafeRawPointer(found))
    }
  }
}
