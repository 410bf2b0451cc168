internal import Base
internal import BaseCrypto
internal import Loop
public import P2P

/// Keeps its host reachable through a relay: connects, reserves, renews at half of the time, and begins anew when the connection
/// is lost. Used on the host's loop.
public final class RelayedListener {
  private unowned let host: PeerHost
  private let relay: Multiaddr
  public let relayID: PeerID
  private let changed: (String?) -> Void
  private var timer = TimerID.none
  private weak var link: PeerLink?
  private var failures = 0
  private var isClosed = false
  /// The reservation in force; nil: nobody can come this way.
  public private(set) var reservation: Reservation?

  init(
    _ host: PeerHost, at relay: Multiaddr, _ relayID: PeerID, _ changed: @escaping (String?) -> Void
  ) {
    self.host = host
    self.relay = relay
    self.relayID = relayID
    self.changed = changed
  }

  /// Where the peer can be called, as `/ip4/…/tcp/…/p2p/RELAY/p2p-circuit`. Besides the address that the host uses itself
  /// there are those that the relay tells.
  public var addresses: [Multiaddr] {
    guard let reservation else { return [] }
    let advertised = reservation.addresses.filter { $0.peer == relayID && $0 != relay }
    return ([relay] + advertised).compactMap { try? $0.adding(.circuit) }
  }

  /// Gives the reservation up. The relay forgets it with the connection, which other streams may still need.
  public func close() {
    isClosed = true
    host.loop.cancel(timer)
    reservation = nil
    if host.relays[relayID] === self { host.relays[relayID] = nil }
  }

  func start() {
    if let link = host.directLink(to: relayID) { return ask(link) }
    host.dialNow(relay, sharesPort: true) { [weak self] link, reason in
      guard let self, !isClosed else { return }
      if let link { ask(link) } else { fail(reason) }
    }
  }

  private func ask(_ link: PeerLink) {
    self.link = link
    link.endsWithStreams = false
    let question = HopQuestion(.reserve, host.loop) { [weak self] answer in
      guard let self, !isClosed else { return }
      switch answer {
      case .success(let agreed): receive(agreed.reservation)
      case .failure(let fault): fail(fault.description)
      }
    }
    link.open([HopMessage.name], question) { [weak self] in self?.fail($0) }
  }

  private func receive(_ given: Reservation?) {
    let now = UInt64(host.loop.now.wall.nanoseconds / 1_000_000_000)
    guard let given, given.expires > now else {
      return fail("the relay's reservation has expired already")
    }
    let isNew = reservation == nil
    reservation = given
    failures = 0
    let half = Int64(clamping: (given.expires - now) / 2)
    again(after: .seconds(min(max(half, 1), Limits.p2pReservationSeconds)))
    if isNew {
      host.tellPeers()
      changed(nil)
    }
  }

  private func fail(_ reason: String) {
    if isClosed { return }
    // A renewal that fails leaves the reservation as it is, as long as there is the connection.
    let now = UInt64(host.loop.now.wall.nanoseconds / 1_000_000_000)
    if link?.isReady != true || (reservation?.expires ?? 0) <= now {
      if reservation != nil { host.tellPeers() }
      reservation = nil
      changed(reason)
    }
    failures += 1
    // Peers whose relay restarts come back in different moments.
    let most = min(Limits.p2pRelayRetrySeconds, 1 << Int64(min(failures, 20)))
    let spread = Random.bytes(1)[0]
    again(after: .milliseconds(most * (500 + Int64(spread) * 500 / 255)))
  }

  private func again(after wait: Interval) {
    host.loop.cancel(timer)
    timer = host.loop.schedule(after: wait) { [weak self] in self?.start() }
  }

  /// The host has lost a connection.
  func receiveLost(_ lost: PeerLink, _ reason: String) {
    guard lost === link, !isClosed else { return }
    link = nil
    if reservation != nil { fail(reason) }
  }
}

/// Asks a relay for something, and hears its answer.
final class HopQuestion: PeerStreamDriver {
  struct Agreed {
    var reservation: Reservation?
    var limit: CircuitLimit
    /// The stream and what came behind the answer: for a circuit, its first bytes.
    var stream: PeerStream
    var rest: ArraySlice<UInt8>
  }
  enum Fault: Error, CustomStringConvertible {
    case refused(CircuitStatus)
    case broken(String)
    var description: String {
      switch self {
      case .refused(let status): status.description
      case .broken(let reason): "the relay gives no answer: \(reason)"
      }
    }
  }

  private let question: HopMessage
  private let loop: EventLoop
  private var reader = MessageReader(limit: Limits.p2pRelayMessageBytes)
  private var timer = TimerID.none
  private var done: ((Result<Agreed, Fault>) -> Void)?

  /// `done` is called once, unless the relay does not know the protocol.
  init(
    _ question: HopMessage, _ loop: EventLoop, _ done: @escaping (Result<Agreed, Fault>) -> Void
  ) {
    self.question = question
    self.loop = loop
    self.done = done
  }

  override func receiveOpened() {
    _ = stream?.write(question.delimited[...])
    // The relay waits for the other peer as long: its own answer comes first.
    timer = loop.schedule(after: .seconds(Limits.p2pRelayAnswerSeconds + 5)) { [weak self] in
      self?.tell(.failure(.broken("it timed out")))
      self?.stream?.reset()
    }
  }

  override func receiveBytes(_ bytes: [UInt8]) {
    var input = bytes[...]
    do throws(PeerFault) {
      guard let message = try reader.next(&input, "answers of a relay"), let stream else { return }
      guard case .status(let status, let reservation, let limit) = try HopMessage(bytes: message)
      else { throw .malformed("a relay's protocol") }
      let isCircuit = status == .ok && question != .reserve
      if !isCircuit { stream.finish() }
      tell(
        status == .ok
          ? .success(Agreed(reservation: reservation, limit: limit, stream: stream, rest: input))
          : .failure(.refused(status)))
    } catch {
      tell(.failure(.broken(error.description)))
      stream?.reset()
    }
  }

  override func receiveClosed(_ reason: String) { tell(.failure(.broken(reason))) }

  private func tell(_ answer: Result<Agreed, Fault>) {
    loop.cancel(timer)
    let done = done
    self.done = nil
    done?(answer)
  }
}
