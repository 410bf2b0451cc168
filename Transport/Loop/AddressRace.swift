internal import Base

/// Looks a name up and tries its addresses, each a moment after the one before, until one answers (Happy Eyeballs, RFC 8305).
/// The owner makes the attempts, over TCP or QUIC. Belongs to its loop.
public final class AddressRace {
  /// Gives an attempt up.
  public typealias Abort = () -> Void
  /// Starts an attempt at an IP address. Its outcome goes to `receiveFailure` or `end`, never before this returns.
  public typealias Attempt = (String, AddressRace) throws(SocketError) -> Abort

  private let host: String
  private let port: UInt16
  private let loop: EventLoop
  /// nil once the race is over.
  private var owner: (attempt: Attempt, failed: (String) -> Void)?
  /// nil during the lookup.
  private var plan: DialPlan?
  private var running: [String: Abort] = [:]
  private var delay = TimerID.none
  private var deadline = TimerID.none

  /// Starts the race. `failed` gets the reason when no address answers, never before this returns.
  public init(
    host: String, port: UInt16, on loop: EventLoop, attempt: @escaping Attempt,
    failed: @escaping (String) -> Void
  ) {
    self.host = host
    self.port = port
    self.loop = loop
    owner = (attempt, failed)
    setDeadline(Limits.lookupTimeout)
    NameLookup.find(host, on: loop) { [weak self] in self?.receive($0) }
  }

  /// The reason for giving up now.
  var timeoutReason: String {
    plan?.failure(.tcp(host: host, port: port)) ?? "looking up \(host): timed out"
  }

  /// Notes that an attempt has ended by itself, and starts the next one without the delay.
  public func receiveFailure(of address: String, _ cause: String) {
    guard running.removeValue(forKey: address) != nil else { return }
    plan?.receiveFailure(of: address, cause)
    startNext()
  }

  /// Ends the race and aborts all attempts but the winner's.
  public func end(winner: String? = nil) {
    owner = nil
    loop.cancel(delay)
    loop.cancel(deadline)
    if let winner, let plan {
      for address in plan.addresses.prefix(while: { $0 != winner }) where running[address] != nil {
        loop.silentAddresses.insert(address, port: port, at: loop.now.monotonic)
      }
    }
    let losers = running.filter { $0.key != winner }.values
    running = [:]
    for abort in losers { abort() }
  }

  private func setDeadline(_ time: Interval) {
    loop.cancel(deadline)
    // The timer keeps the race alive.
    deadline = loop.schedule(after: time) { [self] in fail(timeoutReason) }
  }

  private func receive(_ answer: NameLookup.Answer) {
    guard owner != nil else { return }
    switch answer {
    case .failure(let error): fail(error.description)
    case .success(let found):
      plan = DialPlan(
        found, silent: loop.silentAddresses.addresses(port: port, at: loop.now.monotonic))
      setDeadline(Limits.connectTimeout)
      startNext()
    }
  }

  private func startNext() {
    loop.cancel(delay)
    while let attempt = owner?.attempt, let address = plan?.nextAddress() {
      do throws(SocketError) {
        running[address] = try attempt(address, self)
        delay = loop.schedule(after: Limits.attemptDelay) { [self] in startNext() }
        return
      } catch {
        plan?.receiveFailure(of: address, error.description)
      }
    }
    if plan?.isExhausted == true { fail(timeoutReason) }
  }

  private func fail(_ reason: String) {
    let failed = owner?.failed
    end()
    failed?(reason)
  }
}
