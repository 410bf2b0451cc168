internal import AgentBase
internal import Base
internal import Json
internal import ModuleHost
internal import SocketNetwork

/// Translates between the sockets of all agents and the host's records.
final class ModuleSockets: SocketHost {
  private var sockets: [UInt32: ByteSocket] = [:]
  private var lastNumber: UInt32 = 0

  init() {}

  func makeNetwork(on loop: any HostLoop) -> SocketNetwork {
    SocketNetwork(self, variables: HostProcess.current.variables, on: loop)
  }

  func receive(_ kind: InputKind, id: UInt32, _ body: UnsafeRawBufferPointer) {
    guard let socket = sockets[id] else { return }
    switch kind {
    case .connected: socket.receiveConnected()
    case .secured: socket.receiveSecured()
    case .received: socket.receive(body)
    case .closed:
      sockets[id] = nil
      let failure = JsonValue(parsing: Array(body))
      socket.receiveClosed(
        failure: body.isEmpty ? nil : failure?["text"]?.text ?? "unknown reason",
        reason: failure?["reason"]?.text.flatMap { FaultReason(rawValue: $0) })
    default: break
    }
  }

  func dial(_ host: String, port: UInt16, tls: TlsRequest?, for socket: ByteSocket) -> UInt32 {
    repeat { lastNumber &+= 1 } while sockets[lastNumber] != nil
    sockets[lastNumber] = socket
    var members: [JsonMember] = [("host", .string(host)), ("port", .count(port))]
    if let tls { members.append(Self.member(tls)) }
    TurnOutput.shared.add(.dial, id: lastNumber, JsonValue.object(members).bytes)
    return lastNumber
  }

  func secure(_ number: UInt32, _ tls: TlsRequest) {
    TurnOutput.shared.add(.secure, id: number, JsonValue.object([Self.member(tls)]).bytes)
  }

  func write(_ number: UInt32, _ bytes: UnsafeRawBufferPointer) {
    TurnOutput.shared.add(.write, id: number, bytes)
  }

  func close(_ number: UInt32) {
    if sockets.removeValue(forKey: number) != nil { TurnOutput.shared.add(.close, id: number) }
  }

  func objection(toCAs pem: String) -> String? {
    do throws(HostFailure) {
      try HostQuestion.ask("check_ca", data: Array(pem.utf8))
      return nil
    } catch {
      return error.text
    }
  }

  private static func member(_ tls: TlsRequest) -> JsonMember {
    var members: [JsonMember] = [("name", .string(tls.name))]
    if let ca = tls.ca { members.append(("ca", .string(ca))) }
    if let more = tls.moreCA { members.append(("more_ca", .string(more))) }
    return ("tls", .object(members))
  }
}
