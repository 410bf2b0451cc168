internal import AgentStore
internal import Base
internal import BaseCrypto
internal import MLSCrypto

/// The keys that an agent expects of other agents, by tenant and name, for all its channels.
struct Pins: Sendable {
  enum Finding {
    /// A program has given this key's fingerprint.
    case verified
    /// The key is the one first seen under this name, or the first.
    case unverified
    /// Another key is pinned, with this fingerprint.
    case changed(from: String)
  }

  let store: AgentStore
  /// The peer cluster in whose terms tenants are named; nil: the agent's own.
  var cluster: String?

  private func row(_ agent: MemberName) -> String {
    "/pin/\(Member.qualified(agent.tenant, at: cluster))\n\(agent.name)"
  }

  func pin(_ agent: MemberName, fingerprint: String, isVerified: Bool) throws(AgentError) {
    let value = Secret([isVerified ? 1 : 0] + Array(fingerprint.utf8))
    try withStore { () throws(Fault) in try store.write([.put(.pending, row(agent), value)]) }
  }

  /// Whether a program has given a fingerprint for this name.
  func isGiven(_ agent: MemberName) throws(AgentError) -> Bool {
    try store.text(in: row(agent))?.utf8.first == 1
  }

  func fingerprint(of agent: MemberName) throws(AgentError) -> String? {
    try store.text(in: row(agent)).map { String($0.dropFirst()) }
  }

  /// The names with a given fingerprint whose tenants begin with `prefix`, without that prefix.
  func given(tenantPrefix prefix: String) throws(AgentError) -> [MemberName] {
    var names: [MemberName] = []
    for rest in try store.rows(under: "/pin/" + prefix) {
      let parts = rest.split(separator: "\n", maxSplits: 1).map(String.init)
      guard parts.count == 2, try isGiven(MemberName(tenant: prefix + parts[0], name: parts[1]))
      else { continue }
      names.append(MemberName(tenant: parts[0], name: parts[1]))
    }
    return names
  }

  /// `pinsFirstUse`: a key under a name that has no pin becomes its pin.
  func check(_ agent: MemberName, key: [UInt8], pinsFirstUse: Bool) throws(AgentError) -> Finding {
    let fingerprint = Member.fingerprint(of: key)
    let stored = try withStore { () throws(Fault) in try store.value(.pending, row(agent)) }
    guard let stored, stored.count > 1 else {
      if pinsFirstUse { try pin(agent, fingerprint: fingerprint, isVerified: false) }
      return .unverified
    }
    let pinned = String(decoding: stored.readable(1..<stored.count), as: UTF8.self)
    guard pinned == fingerprint else { return .changed(from: pinned) }
    return stored.readable(0..<1) == [1] ? .verified : .unverified
  }
}
