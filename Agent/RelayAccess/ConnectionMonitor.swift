public import AgentBase
internal import Base

internal import class Report.Lock

/// How an agent's connection to its relay stands.
public struct ConnectionState: Sendable, Equatable, CustomStringConvertible {
  public enum Status: String, Sendable {
    /// No channel is open yet.
    case idle
    case connecting, connected
    /// The agent is retrying.
    case disconnected
    /// The relay refuses the API key. The agent is retrying.
    case refused
  }
  public var status: Status
  /// The node in use.
  public var address: String
  /// The cause of the last failure, of the token API too; nil after a success.
  public var error: AgentError?
  /// The protocol in use; nil until a node has answered.
  public var carrier: Carrier?

  public var description: String {
    "relay \(address) (\(status.rawValue))" + (error.map { ", last error: \($0.text)" } ?? "")
  }
}

/// Sums up what the streams of all channels find, so that one outage is one line in the log. Any thread may use it.
package final class ConnectionMonitor: Sendable {
  private struct State {
    var address: String
    var carrier: Carrier?
    var moves = 0
    /// The agent has fallen back to WebSocket, and has not returned to HTTP/2.
    var hasFallenBack = false
    var status = ConnectionState.Status.idle
    var error: AgentError?
    var apiError: AgentError?
    var hasConnected = false
    /// Failures that were logged as warnings since the last success.
    var warned: Set<String> = []
    var lastRetryLine: Instant?
  }
  /// Different causes in one outage that are warnings; further ones are retries.
  private static let warnings = 8
  private static let keyRefusals = [
    "unauthorized", "key_revoked", "token_expired", "tenant_suspended", "credential_expired",
  ]

  private let state: Lock<State>
  private let log: (@Sendable (AgentEvent) -> Void)?
  private let loop: any HostLoop

  init(address: String, log: (@Sendable (AgentEvent) -> Void)?, on loop: any HostLoop) {
    state = Lock(State(address: address))
    self.log = log
    self.loop = loop
  }

  package var connection: ConnectionState {
    state.withLock { state in
      let isNew = state.status == .idle || state.status == .connecting
      let status = isNew && state.apiError?.kind == .transport ? .disconnected : state.status
      return ConnectionState(
        status: status, address: state.address, error: state.apiError ?? state.error,
        carrier: state.carrier)
    }
  }

  /// How often the agent has changed its node or its carrier.
  package var moves: Int { state.withLock { $0.moves } }
  var hasFallenBack: Bool { state.withLock { $0.hasFallenBack } }
  var hasConnected: Bool { state.withLock { $0.hasConnected } }

  func inform(_ text: String) { log?(AgentEvent(level: .info, text: text)) }

  package func warn(_ text: String) { log?(AgentEvent(level: .warning, text: text)) }

  /// Adds the address and the last cause to a timeout; other errors stay as they are.
  package func explain(_ error: AgentError) -> AgentError {
    guard error.code == "timeout" || error.code == "join_timeout" else { return error }
    var explained = error
    let state = connection
    explained.text += "; " + state.description
    if let cause = state.error {
      explained.remedy = cause.remedy.isEmpty ? error.remedy : cause.remedy
    }
    return explained
  }

  /// Returns the error of a call with the address that it comes from.
  package func addressed(_ error: AgentError) -> AgentError {
    // An `unreachable` names its own address.
    guard error.kind == .transport, error.code != "unreachable" else { return error }
    var named = error
    named.text = "\(connection.address): \(error.text)"
    guard named.remedy.isEmpty else { return named }
    named.remedy =
      error.isWrongAddress || [.tlsFailed, .tlsAlert, .noSharedProtocol].contains(error.reason)
      ? "check that a relay's gRPC port is at this address, and whether it uses https; a proxy must pass HTTP/2 or WebSocket"
      : AgentError.remedy(.unreachable)
    return named
  }

  func receiveAddress(_ address: String) { state.withLock { $0.address = address } }

  func receiveMove() { state.withLock { $0.moves &+= 1 } }

  func receiveWay(_ way: Way, isFallback: Bool) {
    let isNews = state.withLock { state in
      state.address = way.address
      state.carrier = way.carrier
      return exchange(&state.hasFallenBack, with: isFallback) != isFallback
    }
    guard isNews else { return }
    let text =
      isFallback
      ? "HTTP/2 does not reach the relay, so the agent uses WebSocket at \(way.place.url)"
      : "the agent has left WebSocket for \(way.address)"
    log?(AgentEvent(level: .info, text: text))
  }

  package func receiveAttempt() {
    state.withLock { if $0.status == .idle { $0.status = .connecting } }
  }

  package func receiveConnected(to address: String) {
    let isNew = state.withLock { state in
      if state.status == .connected { return false }
      state.status = .connected
      state.error = nil
      state.apiError = nil
      state.warned = []
      state.hasConnected = true
      return true
    }
    if isNew { log?(AgentEvent(level: .info, text: "connected to \(address)")) }
  }

  /// A stream has failed, or the relay has put a publish off.
  func receiveFailure(_ error: AgentError) {
    note(error) { state in
      state.error = error
      if error.kind == .transport { state.status = .disconnected }
      if ConnectionMonitor.keyRefusals.contains(error.code) { state.status = .refused }
    }
  }

  /// A publish was accepted.
  package func receivePublished() {
    state.withLock { if $0.status == .connected { $0.error = nil } }
  }

  /// A call of the token API has failed; nil: it answers again.
  func receiveApiResult(_ error: AgentError?) {
    guard let error else { return state.withLock { $0.apiError = nil } }
    note(error) { $0.apiError = error }
  }

  private func note(_ error: AgentError, _ change: (inout State) -> Void) {
    let event = state.withLock { state -> AgentEvent? in
      let wasConnected = state.status == .connected
      change(&state)
      if state.warned.count < ConnectionMonitor.warnings, state.warned.insert(error.text).inserted {
        let what = wasConnected && state.status != .connected ? "connection lost" : "call failed"
        return AgentEvent(level: .warning, text: "\(what), retrying: \(error)")
      }
      let now = loop.readClock()
      if let last = state.lastRetryLine, now - last < .seconds(1) { return nil }
      state.lastRetryLine = now
      return AgentEvent(level: .debug, text: "retry failed: \(error.text)")
    }
    if let event { log?(event) }
  }
}
