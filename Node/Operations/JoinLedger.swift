import AdminMessages
import Digest
import ManagedTls
import NodeCore

/// The join tokens that this node has made, and the decision whom they admit. The ledger does no I/O.
///
/// A request consumes a token by a *claim*: the SHA-256 of the key's fingerprint and a proof, which is the HMAC-SHA-256 of the
/// secret under the machine's private key file. So an interrupted join can be repeated until the token expires, but not by
/// somebody who knows only the used token and the public key.
///
/// A token records the roster's CA, its number of evictions and the operator's admin token, and is refused once one of them is
/// outdated. A token from `--replace` also records the key that it replaces, so it cannot replace that key's successor.
struct JoinLedger {
  /// The oldest token that has expired or was revoked makes way for a new one. Without such a token, the new one is refused.
  static let capacity: Int = 256
  private static let digestBytes: Int = 32

  enum State: String {
    case open, used, expired, revoked
    /// A node was evicted or the CA was replaced after the token was made.
    case cancelled
  }

  /// The outcome of a request that may join.
  struct Grant {
    var member: KeyRoster.Member
    /// The member may take the place of this key, and of no other.
    var replacedKey: [UInt8]
    var evictions: Int
    /// The region that the token carries; empty: none.
    var region: String = ""

    /// Admits the member to a roster, which may have changed since the grant.
    func apply(to roster: inout KeyRoster) throws(Fault) {
      guard roster.evictions == evictions else { throw JoinLedger.cancellation }
      try roster.admit(member, replacing: roster.admits(key: replacedKey, node: member.node))
    }
  }

  /// The admin token that has made a join token. An operator without a token has an empty lineage.
  struct Maker {
    var lineage: [String] = []
    var keyID: String = ""
  }

  /// The oldest token comes first.
  var records: [AdminJoinTokenRecord] = []

  static func state(of record: AdminJoinTokenRecord, in roster: KeyRoster, at wall: Instant)
    -> State
  {
    record.claim.isEmpty ? validity(of: record, in: roster, at: wall) : .used
  }

  private static func validity(
    of record: AdminJoinTokenRecord, in roster: KeyRoster, at wall: Instant
  ) -> State {
    if record.revoked { return .revoked }
    if wall.nanoseconds >= record.expiresUnixNs { return .expired }
    let isSameTrust: Bool =
      record.evictions == roster.evictions && record.caFingerprint == roster.caFingerprint
    return isSameTrust ? .open : .cancelled
  }

  mutating func add(
    _ token: JoinToken, _ request: AdminCreateJoinTokenRequest, by maker: Maker = Maker(),
    in roster: KeyRoster, at wall: Instant
  ) throws(Fault) -> AdminJoinTokenRecord {
    guard JoinToken.lifeSeconds.contains(request.lifeSeconds) else {
      throw Fault(.badRequest, "the life of a join token is 1s to 24h")
    }
    guard RingNode(id: NodeID(1), name: "new", region: request.region).problem == nil else {
      throw Fault(
        .badRequest,
        "a region's name has at most \(Limits.nodeLabelBytes) bytes, and no control characters")
    }
    var record: AdminJoinTokenRecord = AdminJoinTokenRecord(
      id: token.id, digest: sha256(token.secret))
    record.expiresUnixNs = (wall + .seconds(request.lifeSeconds)).nanoseconds
    record.caFingerprint = token.caFingerprint
    record.evictions = UInt64(roster.evictions)
    record.adminTokens = maker.lineage
    record.adminKeyID = maker.keyID
    record.region = request.region
    if !request.replaces.isEmpty {
      guard
        let old = roster.admitted.first(where: { $0.name.utf8.elementsEqual(request.replaces.utf8) }
        )
      else {
        throw Fault(.notFound, "the cluster has no node \(request.replaces), or has evicted it")
      }
      guard old.key != token.nodeKey else {
        throw Fault(.conflict, "\(old.name) cannot replace itself: make the token on another node")
      }
      record.node = old.name
      record.replacedKey = old.key
    }
    if records.count >= Self.capacity {
      guard
        let oldest = records.firstIndex(where: {
          Self.validity(of: $0, in: roster, at: wall) != .open
        })
      else {
        throw Fault(
          .quotaExceeded, "this node has \(Self.capacity) join tokens that have not expired")
      }
      records.remove(at: oldest)
    }
    records.append(record)
    return record
  }

  mutating func revoke(_ id: String) throws(Fault) -> AdminJoinTokenRecord {
    guard let index = records.firstIndex(where: { $0.id == id }) else {
      throw Fault(.notFound, "this node has made no such join token: ask the node that made it")
    }
    records[index].revoked = true
    return records[index]
  }

  /// Revokes the tokens whose makers are revoked.
  mutating func revoke(where isRevoked: (Maker) -> Bool) {
    for (index, record) in records.enumerated()
    where isRevoked(Maker(lineage: record.adminTokens, keyID: record.adminKeyID)) {
      records[index].revoked = true
    }
  }

  func index(ofSecret secret: [UInt8]) -> Int? {
    let digest: [UInt8] = sha256(secret)
    return records.firstIndex { constantTimeEqual($0.digest, digest) }
  }

  /// Binds the request's token to the request's key. While the token is valid, only that key's holder can repeat the request.
  mutating func consume(_ request: AdminJoinRequest, in roster: KeyRoster, at wall: Instant)
    throws(Fault) -> Grant
  {
    guard let index = index(ofSecret: request.secret) else {
      throw Self.refusal("is unknown to this node")
    }
    guard request.key.count == Self.digestBytes, request.proof.count == Self.digestBytes else {
      throw Fault(.badRequest, "the request lacks a key or its proof")
    }
    let record: AdminJoinTokenRecord = records[index]
    let claim: [UInt8] = sha256(request.key + request.proof)
    guard record.claim.isEmpty || constantTimeEqual(record.claim, claim) else {
      throw Self.refusal("was already used by \(record.node)")
    }
    switch Self.validity(of: record, in: roster, at: wall) {
    case .open: break
    case .expired: throw Self.refusal("has expired")
    case .revoked, .used: throw Self.refusal("was revoked")
    case .cancelled: throw Self.cancellation
    }
    let grant: Grant = try Self.grant(request, by: record, in: roster)
    if request.isTrial { return grant }
    records[index].claim = claim
    records[index].node = grant.member.name
    return grant
  }

  private static func grant(
    _ request: AdminJoinRequest, by record: AdminJoinTokenRecord, in roster: KeyRoster
  ) throws(Fault) -> Grant {
    let known: KeyRoster.Member? = roster.admitted.first { $0.key == request.key }
    let name: String = record.node.isEmpty ? known?.name ?? request.name : record.node
    let holder: KeyRoster.Member? = roster.admitted.first { $0.name.utf8.elementsEqual(name.utf8) }
    // A fingerprint is public, so only the token's claim shows that the request comes from that key's holder.
    let isRepeat: Bool = holder?.key == request.key && !record.claim.isEmpty
    if let holder, !isRepeat, holder.key != record.replacedKey {
      throw Fault(
        .conflict,
        "the cluster already has a node \(name): choose another --node-name, or, if that node has lost its disk "
          + "or its join was interrupted, use a token from `posthouse cluster token --replace \(name)`"
      )
    }
    let id: NodeID = holder?.node ?? NodeID(max(1, UInt64(bigEndianBytes: request.key[..<8])))
    let directory: AdminDirectoryFacts = request.directory ?? AdminDirectoryFacts()
    if directory.nodeID == 0, directory.isUsed {
      throw Fault(
        .conflict,
        "the data directory has tenants or messages: join with an empty one, or create the cluster on it"
      )
    }
    if directory.nodeID != 0, directory.nodeID != id.value || directory.cluster != roster.cluster {
      let owner: String? = roster.admitted.first { $0.node.value == directory.nodeID }?.name
      throw Fault(
        .conflict,
        owner.map {
          "the data directory is that of \($0): use a token from `posthouse cluster token --replace \($0)`"
        }
          ?? "the data directory is that of an evicted node or of another cluster: join with an empty one"
      )
    }
    let grant: Grant = Grant(
      member: try KeyRoster.Member(key: request.key, node: id, name: name, hosts: request.hosts),
      replacedKey: record.replacedKey, evictions: roster.evictions, region: record.region)
    var trial: KeyRoster = roster
    try grant.apply(to: &trial)
    return grant
  }

  static let cancellation: Fault = refusal(
    "was cancelled, because a node was evicted or the CA was replaced")

  static func nameConflict(_ name: String) -> Fault {
    Fault(
      .conflict,
      "another machine has joined as \(name) at the same moment: use another --node-name, a new token and an empty directory"
    )
  }

  private static func refusal(_ why: String) -> Fault {
    Fault(.forbidden, "the join token \(why): make another with `posthouse cluster token`")
  }
}
