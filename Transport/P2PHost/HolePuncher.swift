internal import Base
internal import BaseCrypto
internal import Loop
internal import P2P

/// Replaces circuits by direct connections, where the networks between allow it (DCUtR): both peers call each other at the same
/// moment from the ports where they listen, so that each NAT takes the other's call for an answer. The host tells of the new
/// connection as of any other; the circuit stays. Used on the host's loop; the host keeps it.
///
/// Each side offers its observed addresses, and also its listening ports at the same hosts: the relay observes another port
/// if the connection did not leave from the listening one, and most NATs preserve a port that is free. Holes are punched
/// over TCP and QUIC only.
public final class HolePuncher: @unchecked Sendable {
  private unowned let host: PeerHost

  public init(_ host: PeerHost) {
    self.host = host
    host.serve(HolePunch.name) { [self] link in PunchAnswer(self, link) }
    host.identified = { [self] link in
      if link.isRelayed, !link.isDialer { begin(with: link, left: Limits.p2pPunches) }
    }
  }

  /// The one that was called begins: it is the caller that has a way here already.
  private func begin(with link: PeerLink, left: Int) {
    guard left > 0, link.isReady, link.identify?.protocols.contains(HolePunch.name) == true,
      let peer = link.peer, host.directLink(to: peer) == nil
    else { return }
    link.open([HolePunch.name], PunchQuestion(self, link)) { _ in }
    host.loop.schedule(after: .seconds(Limits.p2pHandshakeSeconds)) { [weak self, weak link] in
      if let link { self?.begin(with: link, left: left - 1) }
    }
  }

  // MARK: for its streams

  var now: Instant { host.loop.now.monotonic }

  /// Where this peer may be reached without a relay: as others see it, then where it listens itself.
  var greeting: HolePunch {
    let seen = host.observed.sorted { "\($0)" < "\($1)" }
    let hosts = Set(seen.compactMap { ($0.tcp ?? $0.quic)?.host }).sorted()
    let guessed: [Multiaddr] = hosts.flatMap { host.listening(at: $0) }
    var places: [Multiaddr] = []
    for place in seen + guessed + host.addresses
    where (place.tcp ?? place.quic) != nil && place.reach != nil && !places.contains(place) {
      places.append(place)
    }
    // Addresses that everybody reaches come first: a peer takes no more than these.
    places.sort { ($0.reach ?? .machine) > ($1.reach ?? .machine) }
    return .connect(Array(places.prefix(Limits.p2pPunchAddresses)))
  }

  /// Calls the peer at all of the addresses, after a while. Over QUIC only one side can: packets of the other one open its own
  /// NAT for the call.
  func punch(_ addresses: [Multiaddr], _ link: PeerLink, isDialer: Bool, after wait: Interval) {
    // A stranger does not have others called without end.
    guard let peer = link.peer, host.directLink(to: peer) == nil,
      link.punches < Limits.p2pPunches
    else { return }
    link.punches += 1
    let isNear = link.address.isLoopback
    host.loop.schedule(after: wait) { [weak self] in
      for address in addresses {
        // A stranger does not get at what listens on this machine alone, nor has names looked up.
        guard let self, let place = address.tcp ?? address.quic,
          HostAddress.bytes(place.host) != nil, isNear || !Self.isLoopback(place.host),
          let whole = address.naming(peer)
        else { continue }
        if address.quic != nil, !isDialer {
          host.knock(at: place)
          continue
        }
        host.dialNow(whole, sharesPort: true, isDialer: isDialer) { [weak self] made, _ in
          // One connection is enough; the side that dials chooses.
          if isDialer, let made, let self,
            host.directLinks.contains(where: { $0.peer == peer && $0 !== made })
          {
            made.close("not needed")
          }
        }
      }
    }
  }

  private static func isLoopback(_ host: String) -> Bool {
    Endpoint.tcp(host: host, port: 0).isLocal || host.hasPrefix("::ffff:127.") || host == "0.0.0.0"
      || host == "::"
  }
}

/// Speaks first: tells its addresses, hears the others, and gives the sign.
private final class PunchQuestion: PeerStreamDriver {
  private let puncher: HolePuncher
  private weak var link: PeerLink?
  private var reader = MessageReader(limit: Limits.p2pRelayMessageBytes)
  private var asked = Instant.zero
  private var isOver = false

  init(_ puncher: HolePuncher, _ link: PeerLink) {
    self.puncher = puncher
    self.link = link
  }

  override func receiveOpened() {
    asked = puncher.now
    _ = stream?.write(puncher.greeting.delimited[...])
  }

  override func receiveBytes(_ bytes: [UInt8]) {
    var input = bytes[...]
    if isOver { return }
    do throws(PeerFault) {
      guard let message = try reader.next(&input, "words on hole punching"), let link else {
        return
      }
      guard case .connect(let addresses) = try HolePunch(bytes: message) else {
        throw .malformed("DCUtR")
      }
      isOver = true
      _ = stream?.write(HolePunch.sync.delimited[...])
      stream?.finish()
      // The sign takes half of the round trip: both call at the same moment.
      let half = Interval(nanoseconds: (puncher.now - asked).nanoseconds / 2)
      puncher.punch(addresses, link, isDialer: false, after: half)
    } catch {
      stream?.reset()
    }
  }
}

/// Tells its addresses when asked, and calls at the sign.
private final class PunchAnswer: PeerStreamDriver {
  private let puncher: HolePuncher
  private weak var link: PeerLink?
  private var reader = MessageReader(limit: Limits.p2pRelayMessageBytes)
  private var addresses: [Multiaddr]?
  private var isOver = false

  init(_ puncher: HolePuncher, _ link: PeerLink) {
    self.puncher = puncher
    self.link = link
  }

  override func receiveBytes(_ bytes: [UInt8]) {
    var input = bytes[...]
    if isOver { return }
    do throws(PeerFault) {
      while let message = try reader.next(&input, "words on hole punching") {
        guard let link, link.isRelayed else { throw .malformed("DCUtR") }
        switch (try HolePunch(bytes: message), addresses) {
        case (.connect(let advertised), nil):
          addresses = advertised
          _ = stream?.write(puncher.greeting.delimited[...])
        case (.sync, let advertised?):
          isOver = true
          puncher.punch(advertised, link, isDialer: true, after: .seconds(0))
          stream?.finish()
          return
        default: throw .malformed("DCUtR")
        }
      }
    } catch {
      stream?.reset()
    }
  }
}
