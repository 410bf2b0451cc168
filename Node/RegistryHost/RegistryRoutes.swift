import Gossip
package import Grpc
import Http
import HttpApi
import NodeCore
import Registry
import RegistryMessages
import WellKnownMessages

/// Binds `agentanycast.v1.RegistryService` and `FederationService` to a server on the registry's loop.
package struct RegistryRoutes {
  package let host: RegistryHost

  package func register(on server: GrpcServer) {
    serve(server, RegistryService.registerSkills, answersLater: true) {
      call, request, caller throws(Fault) in
      try register(call, request, caller, isPrivate: false)
    }
    serve(server, RegistryService.registerPrivateSkills, answersLater: true) {
      call, request, caller throws(Fault) in
      try register(call, request, caller, isPrivate: true)
    }
    serve(server, RegistryService.unregisterSkills, answersLater: true, unregister)
    serve(server, RegistryService.heartbeat, answersLater: false, heartbeat)
    serve(server, RegistryService.discoverBySkill, answersLater: false, discover)
    serve(server, FederationService.syncRegistrations, answersLater: false, sync)
    serve(server, FederationService.pushRegistrations, answersLater: true, push)
  }

  typealias Serve = @Sendable (GrpcCall, [UInt8], Registrant?) throws(Fault) -> Bytes

  /// `answersLater`: once what the call changed is written.
  private func serve(
    _ server: GrpcServer, _ method: MethodDescriptor, answersLater: Bool, _ serve: @escaping Serve
  ) {
    server.register(method) { _ in
      unsafe UnaryHandler { call, bytes, reply in
        let request = unsafe [UInt8](bytes)
        identify(call, reply) { caller throws(Fault) in
          if host.isSealed { throw Fault(.draining) }
          let frame = try serve(call, request, caller)
          guard answersLater else { return reply(.success(frame)) }
          host.afterWrite { reply($0.map { .failure($0) } ?? .success(frame)) }
        }
      }
    }
  }

  private func identify(
    _ call: GrpcCall, _ reply: @escaping GrpcServer.Reply<Bytes>,
    then work: @escaping (Registrant?) throws(Fault) -> Void
  ) {
    func run(_ caller: Result<Registrant?, Fault>) {
      do throws(Fault) { try work(caller.get()) } catch { reply(.failure(error)) }
    }
    // Other relays are known by their certificates or addresses, whatever else they send.
    guard call.metadata("authorization") != nil, call.path.contains(RegistryService.serviceName)
    else { return run(.success(nil)) }
    host.tenants.identify(call) { if call.isOpen { run($0.map { $0 }) } }
  }

  private static func timestamp(_ wall: Instant) -> ProtoTimestamp {
    let (seconds, nanos) = wall.nanoseconds.quotientAndRemainder(dividingBy: 1_000_000_000)
    return ProtoTimestamp(seconds: seconds, nanos: Int32(nanos))
  }

  private func register(
    _ call: GrpcCall, _ request: [UInt8], _ caller: Registrant?, isPrivate: Bool
  ) throws(Fault) -> Bytes {
    let registration = try Registration(decoding: request)
    try registration.check()
    let proved = try host.proof.check(call, peerID: registration.peerID, request: request)
    let until = try host.tenants.engine.receiveRegister(
      registration, by: caller, isPrivate: isPrivate, proved: proved,
      from: TokenApi.host(call.peer.text), open: &host.registry, at: call.loop.now)
    return AnycastRegisterSkillsResponse(
      expiresAt: Self.timestamp(until), tenant: caller?.org ?? ""
    ).framed()
  }

  @Sendable private func unregister(_ call: GrpcCall, _ bytes: [UInt8], _ caller: Registrant?)
    throws(Fault) -> Bytes
  {
    let request = try AnycastUnregisterSkillsRequest(request: bytes)
    if request.peerID.isEmpty { throw Fault(.badRequest, "peer_id is required") }
    let proved = try host.proof.check(call, peerID: request.peerID, request: bytes)
    try host.tenants.engine.receiveUnregister(
      request.peerID, skills: request.skillIds, by: caller, proved: proved, open: &host.registry,
      at: call.loop.now)
    return AnycastUnregisterSkillsResponse().framed()
  }

  @Sendable private func heartbeat(_ call: GrpcCall, _ bytes: [UInt8], _ caller: Registrant?)
    throws(Fault) -> Bytes
  {
    let request = try AnycastHeartbeatRequest(request: bytes)
    if request.peerID.isEmpty { throw Fault(.badRequest, "peer_id is required") }
    let proved = try host.proof.check(call, peerID: request.peerID, request: bytes)
    let until = try host.tenants.engine.receiveHeartbeat(
      request.peerID, by: caller, proved: proved, open: &host.registry, at: call.loop.now)
    return AnycastHeartbeatResponse(expiresAt: Self.timestamp(until)).framed()
  }

  @Sendable private func discover(_ call: GrpcCall, _ bytes: [UInt8], _ caller: Registrant?)
    throws(Fault) -> Bytes
  {
    let wanted = try unsafe bytes.withUnsafeBufferPointer { part throws(Fault) in
      try unsafe Discovery(
        decoding: UnsafeRawBufferPointer(part), alwaysOthers: host.settings.alwaysFederated)
    }
    guard let caller else { return host.registry.receiveDiscover(wanted, at: call.loop.now) }
    return host.tenants.engine.receiveDiscover(
      wanted, by: caller, open: &host.registry, at: call.loop.now)
  }

  @Sendable private func sync(_ call: GrpcCall, _ bytes: [UInt8], _: Registrant?) throws(Fault)
    -> Bytes
  {
    let request = try AnycastSyncRegistrationsRequest(request: bytes)
    let trust = try host.trust(request.relayID, call)
    return try host.gossip.receiveSync(request, trust, &host.registry, at: call.loop.now).framed()
  }

  @Sendable private func push(_ call: GrpcCall, _ bytes: [UInt8], _: Registrant?) throws(Fault)
    -> Bytes
  {
    let request = try AnycastPushRegistrationsRequest(request: bytes)
    let trust = try host.trust(request.relayID, call)
    return try host.gossip.receivePush(request, trust, &host.registry, at: call.loop.now).framed()
  }

  package init(host: RegistryHost) { self.host = host }
}
