internal import Base
internal import CSys
internal import Report

/// Finds the addresses of host names with the system's resolver, off the loops.
///
/// `getaddrinfo` blocks, so each name gets a short-lived thread. Callers that ask for the same name share one lookup.
public enum NameLookup {
  public typealias Answer = Result<[String], SocketError>

  /// SAFETY: `done` is called on `loop` only.
  private struct Waiter: @unchecked Sendable {
    let loop: EventLoop
    let done: (Answer) -> Void

    func post(_ answer: Answer) { loop.post { self.done(answer) } }
  }

  private struct State {
    /// By name, for the names that are queued or being looked up.
    var waiters: [String: [Waiter]] = [:]
    var queue: ArraySlice<String> = []
    var threads = 0
  }
  private static let state = Lock(State())

  /// Calls `done` on `loop`, never before this returns, with IP addresses in the system's order of preference (RFC 6724).
  /// The list is never empty. An IP address and `localhost` need no thread.
  public static func find(_ host: String, on loop: EventLoop, _ done: @escaping (Answer) -> Void) {
    let waiter = Waiter(loop: loop, done: done)
    if HostName.isAddress(host) { return waiter.post(.success([host])) }
    if HostName.canonical(host) == "localhost" {
      return waiter.post(.success(["127.0.0.1", "::1"]))
    }
    let refusal = state.withLock { state -> String? in
      if state.waiters[host] == nil {
        if state.waiters.count >= Limits.lookupNames { return "too many lookups are under way" }
        if state.threads < Limits.lookupThreads, startThread() { state.threads += 1 }
        if state.threads == 0 { return "no thread can be started" }
        state.queue.append(host)
      }
      state.waiters[host, default: []].append(waiter)
      return nil
    }
    if let refusal { waiter.post(.failure(SocketError("looking up \(host): \(refusal)"))) }
  }

  private static func startThread() -> Bool {
    let main: sys_thread_main = { _ in
      NameLookup.serveQueue()
      return nil
    }
    return sys_thread_start(main, nil, "lookup") == 0
  }

  private static func serveQueue() {
    while let host = takeName() {
      var answer = resolve(host)
      // The hosts file has its names without the trailing dot.
      if case .failure = answer, host.hasSuffix("."),
        case .success(let found) = resolve(String(host.dropLast()))
      {
        answer = .success(found)
      }
      for waiter in state.withLock({ $0.waiters.removeValue(forKey: host) }) ?? [] {
        waiter.post(answer)
      }
    }
  }

  /// Returns nil, and counts the thread as ended, when no name waits.
  private static func takeName() -> String? {
    state.withLock { state in
      if state.queue.isEmpty { state.threads -= 1 }
      return state.queue.popFirst()
    }
  }

  private static func resolve(_ host: String) -> Answer {
    var text = [CChar](repeating: 0, count: 8 << 10)
    if let cause = sys_find_addresses(host, &text, text.count) {
      return .failure(SocketError("looking up \(host): \(String(cString: cause))"))
    }
    let bytes = text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }
    return .success(String(decoding: bytes, as: UTF8.self).split(separator: "\n").map(String.init))
  }
}
