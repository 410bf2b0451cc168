import BaseCrypto
package import NodeCore
package import Token

extension TokenHost {
  /// A JWT for somebody who has no tenant, on a node that takes every stream.
  package func tokenForAnyone(ttlSeconds: Int64?, at wall: Instant) throws(Fault) -> TokenReply {
    let issued = wall.nanoseconds / 1_000_000_000
    let expires = issued + (try node.settings.tokenSettings.tokenLife(ttlSeconds))
    return .token(
      JWT.signForAnyone(issuedAt: issued, expiresAt: expires, with: keys),
      expiresAt: Instant(nanoseconds: expires * 1_000_000_000), .channels)
  }

  package typealias RotationReply = @Sendable (Result<String, Fault>) -> Void

  /// Has a new key sign; in a cluster once every node has it. `reply` gets its kid, on any thread. `sparing`: not if
  /// that ends tokens that are still good.
  package func rotateSigningKey(
    sparing: Bool = false, actor: String = Operator().actor, _ reply: @escaping RotationReply
  ) {
    let answer: RotationReply = { [audit = node.audit] result in
      if case .success(let kid) = result {
        audit!.record(
          AuditEntry(
            actor: actor, action: "signing-key.rotate", subject: kid, outcome: "done",
            values: [.text("spare_live_tokens", "\(sparing)")])
        )
      }
      reply(result)
    }
    loop.post { [self] in
      if let cluster { return cluster.signing.rotate(sparing: sparing, answer) }
      spareTokens(sparing) { [self] fault in
        if let fault { return answer(.failure(fault)) }
        answer(Result { () throws(Fault) in try rotateOwnSigningKey() })
      }
    }
  }

  private func rotateOwnSigningKey() throws(Fault) -> String {
    var keys = node.signing.value
    try keys.rotate(
      path: node.settings.data + "/" + SigningKeys.fileName,
      now: node.clock.now)
    node.signing.value = keys
    rotateSigningKey(keys.set)
    return keys.current.kid
  }

  /// A rotation drops the previous key: would that end tokens? Only on loop 0, where it calls back; with a fault: it must
  /// not be.
  func spareTokens(_ isWanted: Bool, _ done: @escaping (Fault?) -> Void) {
    guard isWanted, let kid = node.signing.value.previous?.kid else { return done(nil) }
    submit(TokenRequest(.admin(actor: "node"), .liveTokens(kid: kid))) { result in
      switch result {
      case .success(.liveTokens(0, _)): done(nil)
      case .success(.liveTokens(let count, let until)):
        let tokens = count == 1 ? "1 token that is" : "\(count) tokens that are"
        done(
          Fault(
            .notConfirmed,
            "this would revoke \(tokens) still good, made by the key before the current one; the last "
              + "of them expires at \(Timestamp.text(until)). --yes rotates all the same"))
      case .success: done(Fault(.internal, "an answer of the wrong shape"))
      case .failure(let fault):
        done(
          Fault(
            fault.code,
            "whether this would revoke tokens that are still good is unknown: \(fault). --yes rotates "
              + "all the same"))
      }
    }
  }
}
