internal import Base
internal import Loop
public import P2P

extension PeerHost {
  /// Lets peers reach this one through the relay at `address` (`…/p2p/RELAY`), from when it agrees until `close`. `changed` is
  /// told when that begins (nil), and with a reason whenever the relay cannot be used; it is then tried again.
  @discardableResult
  public func listen(
    through address: Multiaddr, _ changed: @escaping (String?) -> Void
  ) throws(PeerFault) -> RelayedListener {
    guard let id = address.peer, address.transport != nil else { throw .badAddress }
    relays[id]?.close()
    let listener = RelayedListener(self, at: address, id, changed)
    relays[id] = listener
    listener.start()
    return listener
  }

  /// Connects to a peer over a circuit. A connection to the relay that there is already serves for it.
  func dial(
    _ peer: PeerID, through relay: Multiaddr, _ ready: @escaping (PeerLink?, String) -> Void
  ) {
    guard let id = relay.peer, peer != self.id else {
      return ready(nil, "a peer does not call itself")
    }
    if let link = directLink(to: id) { return dial(peer, over: link, id, ready) }
    dialNow(relay, sharesPort: true) { [weak self] link, reason in
      guard let self, let link else { return ready(nil, "relay \(id): \(reason)") }
      dial(peer, over: link, id, ready)
      link.endsWithStreams = true
    }
  }

  private func dial(
    _ peer: PeerID, over link: PeerLink, _ relay: PeerID,
    _ ready: @escaping (PeerLink?, String) -> Void
  ) {
    let question = HopQuestion(.connect(peer), loop) { [weak self] answer in
      guard let self else { return }
      switch answer {
      case .failure(let fault): ready(nil, "relay \(relay): \(fault)")
      case .success(let agreed):
        guard hasFreeSpace else {
          agreed.stream.reset()
          return ready(nil, "too many connections")
        }
        var made: PeerLink?
        let circuit = makeLink(
          expecting: peer, isDialer: true, through: relay, limit: agreed.limit
        ) { reason in
          ready(reason == nil ? made : nil, reason ?? "")
          made = nil
        }
        made = circuit
        StreamCarrier(circuit, on: loop).start(on: agreed.stream, agreed.rest)
      }
    }
    link.open([HopMessage.name], question) { ready(nil, "relay \(relay): \($0)") }
  }

  /// Takes a circuit that a relay offers, if this peer has a reservation there.
  func accept(
    _ peer: PeerID, _ limit: CircuitLimit, from relay: PeerID?, on stream: PeerStream,
    _ rest: ArraySlice<UInt8>
  ) {
    guard let relay, relays[relay]?.reservation != nil, peer != id, hasFreeSpace else {
      _ = stream.write(StopMessage.status(.permissionDenied).delimited[...])
      return stream.finish()
    }
    _ = stream.write(StopMessage.status(.ok).delimited[...])
    let circuit = makeLink(expecting: peer, isDialer: false, through: relay, limit: limit, nil)
    StreamCarrier(circuit, on: loop).start(on: stream, rest)
  }
}

/// Answers a relay that offers a circuit.
final class StopAnswer: PeerStreamDriver {
  private unowned let host: PeerHost
  private weak var link: PeerLink?
  private var reader = MessageReader(limit: Limits.p2pRelayMessageBytes)

  init(_ host: PeerHost, _ link: PeerLink) {
    self.host = host
    self.link = link
  }

  override func receiveBytes(_ bytes: [UInt8]) {
    var input = bytes[...]
    guard let stream else { return }
    do throws(PeerFault) {
      guard let message = try reader.next(&input, "requests of a relay") else { return }
      guard case .connect(let peer, let limit) = try StopMessage(bytes: message) else {
        throw .malformed("a relay's protocol")
      }
      // Behind a relay there is no other.
      let relay = link?.isRelayed == false ? link?.peer : nil
      host.accept(peer, limit, from: relay, on: stream, input)
    } catch {
      _ = stream.write(StopMessage.status(.malformed).delimited[...])
      stream.finish()
    }
  }
}
