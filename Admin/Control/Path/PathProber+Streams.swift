internal import Base
internal import ChannelMessages
internal import Codec
internal import GrpcMessages
internal import SlimMessages

extension PathProber {
  private typealias Probe = (kind: StreamObservation.Kind, stream: ProbeStream)

  /// Opens a stream of each kind side by side, exchanges a message on each, and leaves the working streams idle.
  func observeStreams(_ seen: inout PathObservations, token: String?) {
    progress("opening streams")
    let address = seen.address
    let bearer = token.map { [("authorization", "Bearer \($0)")] } ?? []
    let probes = StreamObservation.Kind.allCases.map { kind -> Probe in
      (kind, client.open(address, kind.method, fields: kind.needsCredential ? bearer : []))
    }
    defer { for probe in probes { probe.stream.close() } }

    // Like SLIM apps, two-way streams wait for the response headers before they send.
    let twoWay = probes.filter { $0.kind != .follow }
    wait(for: twoWay) { $0.stream.reply.status != nil }
    let headless = twoWay.filter { $0.stream.reply.status == nil }.map(\.kind)
    for (kind, stream) in probes {
      stream.send(kind.message)
      if kind == .follow { stream.halfClose() }
    }
    wait(for: probes) { $0.stream.reply.hasMessage }
    let replies = probes.map(\.stream.reply)

    let idle = observeIdle(zip(probes, replies).filter { $0.1.hasMessage }.map(\.0))
    seen.streams = zip(probes, replies).map { probe, reply in
      StreamObservation(
        kind: probe.kind, reply: reply, lackedHeaders: headless.contains(probe.kind),
        idle: idle[probe.kind])
    }
    if idle.values.contains(where: { $0 != .survived(plan.idle) }) {
      seen.callAfterIdle = healthCall(address)
    }
  }

  private func observeIdle(_ probes: [Probe]) -> [StreamObservation.Kind: StreamObservation.Idle] {
    guard plan.idle > .seconds(0), !probes.isEmpty else { return [:] }
    let began = ContinuousClock.now
    var shown = ""
    client.wait(for: plan.idle) {
      let open = probes.count { $0.stream.reply.ending == nil }
      let seconds = (ContinuousClock.now - began).components.seconds
      let line =
        "idle for \(seconds) of \(plan.idle.wholeSeconds) s, \(open) of \(probes.count) streams open"
      if line != shown { progress(line) }
      shown = line
      return open == 0
    }

    // A firewall forgets a connection without telling either end: only an answer proves a stream alive.
    progress("waking the idle streams")
    let before = Dictionary(uniqueKeysWithValues: probes.map { ($0.kind, $0.stream.reply) })
    func hasAnswered(_ probe: Probe) -> Bool {
      let reply = probe.stream.reply
      return switch probe.kind {
      case .follow: true  // A finished request can ask nothing more.
      case .duplex: reply.grpcStatus == .invalidArgument  // Watch refuses a second request.
      case .publish, .slim: reply.body != before[probe.kind]?.body
      }
    }
    for (kind, stream) in probes where kind != .follow { stream.send(kind.message) }
    wait(for: probes, until: hasAnswered)
    return probes.reduce(into: [:]) { outcomes, probe in
      if let reply = before[probe.kind], reply.ending != nil {
        outcomes[probe.kind] = .ended(reply)
      } else {
        outcomes[probe.kind] = hasAnswered(probe) ? .survived(plan.idle) : .dead(plan.idle)
      }
    }
  }

  /// Waits until every stream has ended or meets the condition.
  private func wait(for probes: [Probe], until condition: (Probe) -> Bool) {
    client.wait { probes.allSatisfy { $0.stream.reply.ending != nil || condition($0) } }
  }
}

extension StreamObservation.Kind {
  fileprivate var needsCredential: Bool { self == .publish || self == .slim }

  fileprivate var method: MethodDescriptor {
    switch self {
    case .follow, .duplex: HealthService.watch
    case .publish: ChannelService.publish
    case .slim: DataPlaneService.openChannel
    }
  }

  /// A message that the node answers and does not keep.
  fileprivate var message: Bytes {
    switch self {
    case .follow, .duplex: return HealthCheckRequest().framed()
    case .publish: return PublishRequest().framed()  // Refused for lack of a channel.
    case .slim:
      var negotiation = SlimALinkNegotiation()
      negotiation.linkID = "posthouse-path"
      var message = SlimAMessage()
      message.messageType = .link(SlimALink(negotiation: negotiation))
      return message.framed()
    }
  }
}
