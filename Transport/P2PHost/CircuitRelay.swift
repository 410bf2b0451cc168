internal import Base
internal import Loop
public import P2P

/// Makes a host a relay (Circuit Relay v2): peers that nobody can dial keep a reservation here, and others reach them by
/// circuits. Used on the host's loop; the host keeps it.
public final class CircuitRelay: @unchecked Sendable {
  public unowned let host: PeerHost
  private var engine: CircuitEngine
  private var circuits: [CircuitEngine.CircuitID: PipeEnd] = [:]

  /// What has happened so far.
  public struct Counts: Sendable {
    public var reserved = 0
    public var connected = 0
    /// Requests of both kinds that got another answer than `ok`.
    public var refused = 0
    public var bytes: UInt64 = 0

    public init() {}
  }
  public private(set) var counts = Counts()
  public var openReservations: Int { engine.openReservations }
  public var openCircuits: Int { engine.openCircuits }

  public init(_ host: PeerHost, _ rules: CircuitEngine.Rules = .init()) {
    self.host = host
    engine = CircuitEngine(rules)
    host.serve(HopMessage.name) { [self] link in HopAnswer(self, link) }
    host.lost = { [self] link in
      if let peer = link.peer { engine.receiveLost(link.number, of: peer) }
    }
    // The caller may be on another thread, and only the loop may touch its timers.
    host.loop.post { [weak self] in self?.tick() }
  }

  private func tick() {
    engine.receiveTick(now: host.loop.now.monotonic)
    host.loop.schedule(after: .minutes(1)) { [weak self] in self?.tick() }
  }

  private static func caller(_ link: PeerLink) throws(CircuitStatus) -> CircuitEngine.Caller {
    guard let peer = link.peer else { throw .permissionDenied }
    return CircuitEngine.Caller(peer, over: link.number, from: link.isRelayed ? nil : link.place)
  }

  // MARK: for its streams

  func reserve(_ link: PeerLink) -> HopMessage {
    do throws(CircuitStatus) {
      let caller = try Self.caller(link)
      let now = host.loop.now
      let ends = try engine.reserve(caller, now: now.monotonic)
      let expires = UInt64((now.wall + (ends - now.monotonic)).nanoseconds / 1_000_000_000)
      counts.reserved += 1
      let voucher = ReservationVoucher(relay: host.id, peer: caller.peer, expires: expires)
      let places = host.addresses.filter { $0.tcp != nil }
      return .status(
        .ok,
        Reservation(
          expires: expires,
          addresses: places.compactMap { try? $0.adding(.p2p, host.id.bytes) },
          voucher: voucher.sealed(by: host.identity)), engine.rules.limit)
    } catch {
      counts.refused += 1
      return .status(error)
    }
  }

  /// Opens a stream to the peer and joins it with that of the caller. `refuse` is called at most once, if that fails.
  func connect(
    _ caller: HopAnswer, _ link: PeerLink, to peer: PeerID,
    refuse: @escaping (CircuitStatus) -> Void
  ) {
    let id: CircuitEngine.CircuitID
    let target: PeerLink
    let source: PeerID
    do throws(CircuitStatus) {
      let asking = try Self.caller(link)
      source = asking.peer
      let found = try engine.connect(asking, to: peer, now: host.loop.now.monotonic)
      id = found.0
      guard let link = host.link(found.1), link.isReady else {
        engine.end(id)
        throw .noReservation
      }
      target = link
    } catch {
      counts.refused += 1
      return refuse(error)
    }
    let fail = { [weak self] (status: CircuitStatus) in
      self?.engine.end(id)
      self?.counts.refused += 1
      refuse(status)
    }
    let question = StopQuestion(source, engine.rules.limit, host.loop) {
      [weak self, weak caller] stream, rest in
      guard let self, let from = caller?.stream, let caller else {
        // Who asked is gone.
        stream.reset()
        self?.engine.end(id)
        return
      }
      let early = caller.accept(engine.rules.limit)
      join((from, early), (stream, rest), id, hasEnded: caller.hasEnded)
    } refused: {
      fail($0)
    }
    target.open([StopMessage.name], question) { _ in fail(.connectionFailed) }
  }

  private func join(
    _ from: (PeerStream, ArraySlice<UInt8>), _ to: (PeerStream, ArraySlice<UInt8>),
    _ id: CircuitEngine.CircuitID, hasEnded: Bool
  ) {
    counts.connected += 1
    var isOpen = true
    var closing = TimerID.none
    let pipe = PipeEnd.join(from, to, queueBytes: Limits.p2pPipeBytes) {
      [weak self] count, isFirst in
      guard let self else { return false }
      counts.bytes += UInt64(count)
      return engine.pass(count, over: id, fromCaller: isFirst)
    } done: { [weak self] in
      isOpen = false
      self?.circuits[id] = nil
      self?.engine.end(id)
      self?.host.loop.cancel(closing)
    }
    // Bytes that came early may have used up the limit already.
    guard isOpen else { return }
    circuits[id] = pipe
    if hasEnded { pipe.receiveEnd() }
    let closes = engine.closing(of: id)
    if closes == .distantFuture { return }
    closing = host.loop.schedule(after: closes - host.loop.now.monotonic) { [weak self] in
      self?.circuits[id]?.cut()
    }
  }
}

/// Answers one request of a peer to the relay.
final class HopAnswer: PeerStreamDriver {
  private let relay: CircuitRelay
  private weak var link: PeerLink?
  private var reader = MessageReader(limit: Limits.p2pRelayMessageBytes)
  private var hasAsked = false
  private var isWaiting = false
  /// Bytes for the other peer that came before there is a circuit.
  private var early: ArraySlice<UInt8> = []
  private(set) var hasEnded = false

  init(_ relay: CircuitRelay, _ link: PeerLink) {
    self.relay = relay
    self.link = link
  }

  override func receiveBytes(_ bytes: [UInt8]) {
    var input = bytes[...]
    if !hasAsked {
      do throws(PeerFault) {
        guard let message = try reader.next(&input, "requests to a relay") else { return }
        hasAsked = true
        receive(try HopMessage(bytes: message))
      } catch {
        hasAsked = true
        answer(.status(.malformed))
      }
    }
    if isWaiting { early += input }
  }

  private func receive(_ message: HopMessage) {
    guard let link else { return }
    switch message {
    case .reserve: answer(relay.reserve(link))
    case .connect(let peer):
      // The window bounds what comes meanwhile.
      stream?.pauseReading()
      isWaiting = true
      relay.connect(self, link, to: peer) { [weak self] in self?.answer(.status($0)) }
    case .status: answer(.status(.unexpected))
    }
  }

  private func answer(_ message: HopMessage) {
    // An answer is far shorter than a stream's queue.
    _ = stream?.write(message.delimited[...])
    stream?.finish()
  }

  /// Says that there is a circuit. Returns what is to be sent over it already.
  func accept(_ limit: CircuitLimit) -> ArraySlice<UInt8> {
    _ = stream?.write(HopMessage.status(.ok, nil, limit).delimited[...])
    return early
  }

  override func receiveEnd() {
    hasEnded = true
    if !hasAsked { stream?.finish() }
  }
}

/// Asks a peer whether it takes a circuit.
final class StopQuestion: PeerStreamDriver {
  private let question: StopMessage
  private let loop: EventLoop
  private var reader = MessageReader(limit: Limits.p2pRelayMessageBytes)
  private var timer = TimerID.none
  private let taken: (PeerStream, ArraySlice<UInt8>) -> Void
  private var refused: ((CircuitStatus) -> Void)?

  /// Either is called once: `taken` with the stream and the bytes that came behind the answer.
  init(
    _ source: PeerID, _ limit: CircuitLimit, _ loop: EventLoop,
    taken: @escaping (PeerStream, ArraySlice<UInt8>) -> Void,
    refused: @escaping (CircuitStatus) -> Void
  ) {
    question = .connect(source, limit)
    self.loop = loop
    self.taken = taken
    self.refused = refused
  }

  override func receiveOpened() {
    _ = stream?.write(question.delimited[...])
    timer = loop.schedule(after: .seconds(Limits.p2pRelayAnswerSeconds)) { [weak self] in
      self?.stream?.reset()
    }
  }

  override func receiveBytes(_ bytes: [UInt8]) {
    var input = bytes[...]
    do throws(PeerFault) {
      guard let message = try reader.next(&input, "answers to a relay") else { return }
      guard case .status(.ok) = try StopMessage(bytes: message), let stream else {
        stream?.reset()
        return
      }
      loop.cancel(timer)
      refused = nil
      taken(stream, input)
    } catch {
      stream?.reset()
    }
  }

  override func receiveClosed(_ reason: String) {
    loop.cancel(timer)
    refused?(.connectionFailed)
    refused = nil
  }
}
