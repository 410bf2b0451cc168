package import AgentBase
import Base
import BaseCrypto
import Credentials
import MLSCrypto

/// The keys that an agent expects of other agents, by tenant and name, for all its channels.
package struct Pins: Sendable {
  package enum Finding {
    /// A program has given this key's fingerprint.
    case verified
    /// The key is the one first seen under this name, or the first.
    case unverified
    /// Another key is pinned, with this fingerprint.
    case changed(from: String)
  }

  package let store: any HostStore
  /// The peer cluster in whose terms tenants are named; nil: the agent's own.
  package var cluster: String?

  package init(store: any HostStore, cluster: String? = nil) {
    self.store = store
    self.cluster = cluster
  }

  private func row(_ agent: MemberName) -> String {
    "/pin/\(MemberName.qualified(agent.tenant, at: cluster))\n\(agent.name)"
  }

  package func pin(_ agent: MemberName, fingerprint: String, isVerified: Bool) throws(AgentError) {
    let value = Secret([isVerified ? 1 : 0] + Array(fingerprint.utf8))
    try store.set(row(agent), secret: value)
  }

  /// Whether a program has given a fingerprint for this name.
  package func isGiven(_ agent: MemberName) throws(AgentError) -> Bool {
    try store.text(in: row(agent))?.utf8.first == 1
  }

  /// Returns the fingerprint that a program has given for this name.
  package func fingerprint(of agent: MemberName) throws(AgentError) -> String? {
    try store.text(in: row(agent)).flatMap { $0.utf8.first == 1 ? String($0.dropFirst()) : nil }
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
  package func check(_ agent: MemberName, key: [UInt8], pinsFirstUse: Bool) throws(AgentError)
    -> Finding
  {
    let fingerprint = Fingerprint.of(key)
    let stored = try store.secret(in: row(agent))
    guard let stored, stored.count > 1 else {
      if pinsFirstUse { try pin(agent, fingerprint: fingerprint, isVerified: false) }
      return .unverified
    }
    let pinned = String(decoding: stored.readable(1..<stored.count), as: UTF8.self)
    guard pinned == fingerprint else { return .changed(from: pinned) }
    return stored.readable(0..<1) == [1] ? .verified : .unverified
  }
}

extension Fingerprint {
  /// A fingerprint as people paste it: in either case, with blanks or colons.
  package static func read(pasted text: String) throws(AgentError) -> String {
    guard let digits = Fingerprint.parse(text) else {
      throw AgentError(
        .runtime, "bad_request", "a fingerprint has 64 hexadecimal digits",
        remedy: "copy it from the other agent's fingerprint")
    }
    return digits
  }
}
