import BaseCrypto
import ClusterMessages
import ControlPlane
import DataPlane
import NodeCore
import PeerRpc
import Token
import TrustMessages

/// One set of signing keys for the cluster. The host of the metadata has it, the others fetch it and keep a copy in
/// their own file, so that they verify whoever is down. A new key is first known to all and signs then.
/// With etcd the coordinator takes the host's part. The keys are never stored in etcd, and as the coordinator changes, the
/// highest edition on any node counts.
///
/// After an eviction the host announces and activates a new key by itself, and then drops the previous one.
///
/// A node that is cut off and misses an announcement refuses that key's tokens until its first fetch after the partition.
package final class SigningKeyHost: AccountsPart, @unchecked Sendable {
  /// Whether the keys here are the cluster's. From any thread.
  let hasKeys = Guarded(false)
  /// The edition of the signing keys that each node has.
  private var editions: [NodeID: UInt64] = [:]
  private var announcedAt = Instant.zero
  private var rotations: [@Sendable (Result<String, Fault>) -> Void] = []
  private var isFetchingKeys = false
  private var mustFetchKeysAgain = false
  /// A step of a replacement waits for an answer.
  private var isReplacementWaiting = false
  /// The time at which the exposed previous key of this edition is dropped.
  private var overlap: (edition: UInt64, end: Instant) = (0, .zero)

  /// The time that a new key waits for nodes to fetch it. A node that is down longer gets the key
  /// when it is back; until then it refuses what the new key signs.
  private static let timeout = Interval.seconds(10)
  /// A peer follows only a card that has a key which it knows, so the card keeps the exposed key for this long. Peers poll
  /// every second, and may first try the address of the evicted node.
  private static let peerOverlap = Interval.seconds(15)
  /// The overlap ends after this time even if the peers' slot is down, and so serves no card.
  private static let longestOverlap = Interval.seconds(60)
  /// A start waits this long for the replacement of a key that an evicted node has.
  private static let startTimeout = Interval.seconds(2)

  private var keyHost: NodeID { host.standing.value.host }

  private var backend: any MetadataBackend { host.standing.value.backend }

  private var admitted: [NodeID] { others.filter(host.admits) }

  private var path: String { node.settings.data + "/" + SigningKeys.fileName }

  func tickKeys() {
    let keys = node.signing.value
    guard keyHost == host.own else {
      announcedAt = .zero
      answer(
        .failure(
          Fault(.unavailable, "the coordinator has changed; the next one completes the rotation"))
      )
      return fetchKeys(isRoutine: true)
    }
    if keys.next == nil { fetchKeys(isRoutine: true) }
    if keys.edition == 0 {
      adopt(keys.bootstrapped())
      return
    }
    hasKeys.value = true
    if isReplacementWaiting { return }
    if dueReplacement != nil { return beginReplacement() }
    let hasExposedPrevious = keys.isExposed(evictions: keys.current.evictions)
    guard keys.next != nil || hasExposedPrevious else { return }
    if announcedAt == .zero { announcedAt = loop.now.monotonic }
    let late = admitted.filter { editions[$0] ?? 0 != keys.edition }
    if !late.isEmpty, loop.now.monotonic - announcedAt < Self.timeout { return }
    guard keys.next != nil else { return dropPreviousAfterOverlap(keys) }
    if !late.isEmpty {
      node.log.warn(
        "a new signing key is used though not all nodes have it", ["without": .of(late.count)])
    }
    activate(keys)
  }

  private func activate(_ keys: SigningKeys) {
    announcedAt = .zero
    let next = keys.activating(isRequested: !rotations.isEmpty)
    guard adopt(next) else { return answer(.failure(Fault(.internal, "the key file"))) }
    node.log.info("a new key signs tokens", ["kid": .of(next.current.kid)])
    answer(.success(next.current.kid))
    announceKeys()
  }

  private func answer(_ result: Result<String, Fault>) {
    let waiting = rotations
    rotations = []
    for reply in waiting { reply(result) }
  }

  private func announceKeys() {
    for peer in admitted {
      host.calls.call(
        peer, ClusterService.keysChanged, ClusterEmpty(), timeout: .seconds(1), on: loop
      ) { _ in }
    }
  }

  /// Writes the keys to disk, and then uses them.
  @discardableResult
  private func adopt(_ keys: SigningKeys) -> Bool {
    do throws(Fault) {
      try keys.save(path: path)
    } catch {
      node.log.error("cannot persist the signing keys", ["why": .of(error)])
      return false
    }
    let before = node.signing.value
    node.signing.value = keys
    host.news.noteChange(of: .signingKeys)
    tokenHost.rotateSigningKey(keys.set)
    hasKeys.value = true
    let evictions = keys.current.evictions
    if before.isExposed(evictions: evictions), !keys.isExposed(evictions: evictions) {
      // An evicted node may have signed the token of any open stream.
      let reason = Fault(.unavailable, "the signing key was replaced: open the stream again")
      plane.eachShard { $0.dismissSessions(because: reason) }
    }
    return true
  }

  /// Takes another node's keys, but not before the evictions that preceded them: this node would pass them to the evicted one.
  @discardableResult
  func adopt(received keys: SigningKeys) -> Bool {
    let known = host.evictions ?? .max
    return keys.verifying.allSatisfy { $0.evictions <= known } && adopt(keys)
  }

  /// This node knows the map. Waits until it has the cluster's keys, or for a while. Not on a loop.
  package func waitForKeys(_ goOn: () -> Bool) {
    loop.post { [self] in tokens.revocations.openLog() }
    waitUntil(Self.timeout) { hasKeys.value || !goOn() }
    if !hasKeys.value {
      node.log.error("cannot fetch the cluster's signing keys: tokens of other nodes are refused")
    }
    waitUntil(Self.startTimeout) { dueReplacement == nil || !goOn() }
  }

  // MARK: after an eviction

  /// The number of evictions, if the newest key is older than the last of them and all nodes can replace it. From any thread.
  private var dueReplacement: Int? {
    let keys = node.signing.value
    guard let evictions = host.evictions, (keys.next ?? keys.current).evictions != evictions,
      host.nodeWithoutKeyReplacement == nil
    else { return nil }
    return evictions
  }

  /// An earlier coordinator may have begun the replacement, so its keys are looked for first.
  private func beginReplacement() {
    isReplacementWaiting = true
    takeKeysBack(from: backend.keyHolders(among: admitted)) { [self] _ in
      isReplacementWaiting = false
      guard keyHost == host.own, let evictions = dueReplacement else { return }
      let key = SigningKey.make(now: loop.now.wall)
      guard adopt(node.signing.value.announcing(replacement: key, evictions: evictions)) else {
        return
      }
      announcedAt = .zero
      announceKeys()
    }
  }

  private func dropPreviousAfterOverlap(_ keys: SigningKeys) {
    if overlap.edition != keys.edition {
      overlap = (keys.edition, loop.now.monotonic + Self.longestOverlap)
    }
    isReplacementWaiting = true
    tokenHost.submit(TokenRequest(.admin(actor: "node"), .trust(.listPeers(TrustFilter())))) {
      [self] result in
      isReplacementWaiting = false
      let now = loop.now.monotonic
      if case .success(.trust(.peers(let found))) = result {
        overlap.end = min(overlap.end, found.peers.isEmpty ? now : now + Self.peerOverlap)
      }
      guard now >= overlap.end, keyHost == host.own, node.signing.value.edition == keys.edition,
        adopt(keys.droppingPrevious())
      else { return }
      announcedAt = .zero
      node.log.info("the signing key of the evicted nodes is revoked")
      node.audit.record(
        AuditEntry(
          actor: "node", action: "signing-key.rotate", subject: keys.current.kid, outcome: "done",
          values: [.text("evictions", "\(keys.current.evictions)")]))
      announceKeys()
    }
  }

  // MARK: a new key

  /// Has the cluster sign with a new key; `reply` gets its kid once it signs. `sparing`: as in
  /// `TokenHost.rotateSigningKey`.
  func rotate(sparing: Bool, _ reply: @escaping TokenHost.RotationReply) {
    let keyHost = keyHost
    guard keyHost == host.own else {
      if keyHost == .none {
        return reply(.failure(Fault(.unavailable, backend.missingKeyHost)))
      }
      let timeout = Interval.seconds(15)
      let words: [UInt8] = sparing ? [1] : []
      host.calls.call(keyHost, .rotateKey, words, timeout: timeout, on: loop) { [self] result in
        fetchKeys()
        reply(
          result.map { String(decoding: $0, as: UTF8.self) }.mapError { fault in
            guard fault.code == .unreachable || fault.code == .deadlineExceeded else {
              return fault
            }
            let name = map.node(keyHost)?.name ?? "\(keyHost)"
            return Fault(
              .unavailable,
              "\(name), which hosts the signing keys, does not answer: tokens are made and good all the same, "
                + "a new key waits")
          })
      }
      return
    }
    takeKeysBack(from: backend.keyHolders(among: others)) { [self] _ in
      tokenHost.spareTokens(sparing) { [self] fault in
        if let fault { reply(.failure(fault)) } else { announce(reply) }
      }
    }
  }

  private func announce(_ reply: @escaping TokenHost.RotationReply) {
    let keys = node.signing.value
    let announced = keys.bootstrapped().announcing(.make(now: loop.now.wall))
    if announced.edition != keys.edition, !adopt(announced) {
      return reply(.failure(Fault(.internal, "the key file cannot be written")))
    }
    if announced.edition != keys.edition { announcedAt = .zero }
    rotations.append(reply)
    announceKeys()
    tickKeys()
  }

  // MARK: copies

  /// Answers a node that says which keys it has, by edition and kid.
  func serveKeys(_ bytes: [UInt8], from peer: NodeID, _ reply: @escaping ClusterCalls.Reply) {
    let keys = node.signing.value
    // The host itself may have lost the keys with its disk.
    guard backend.passesKeys(involvingHost: keyHost == host.own || keyHost == peer),
      keys.edition > 0
    else {
      return reply(.failure(Fault(.unavailable, "this node does not host the signing keys")))
    }
    // The asker would give up its newer keys, and a key that was rotated out would be valid again.
    if keyHost == host.own, map.node(peer) != nil, bytes.count >= 8,
      UInt64(bigEndianBytes: bytes[..<8]) > keys.edition
    {
      return takeKeysBack(from: [peer]) { _ in
        reply(.failure(Fault(.unavailable, "the host's signing keys were out of date")))
      }
    }
    let isSame = bytes == Self.mark(of: keys)
    if isSame { editions[peer] = keys.edition }
    reply(.success(isSame ? [] : keys.encoded))
    if isSame, keys.next != nil { tickKeys() }
  }

  /// Takes the newest keys that other nodes have, when this node is to host them and has none, or
  /// older ones. `replacing`: the keys here are another cluster's, so their edition does not count. `done` on loop 0.
  func takeKeysBack(
    from others: [NodeID], replacing: Bool = false,
    _ done: @escaping @Sendable (_ isTaken: Bool) -> Void
  ) {
    let isTaken = Guarded(false)
    let left = CountDown(others.count + 1) { done(isTaken.value) }
    for peer in others {
      host.calls.call(peer, .keys, [], timeout: .seconds(1), on: loop) { [self] result in
        if case .success(let bytes) = result, let keys = SigningKeys(decoding: bytes),
          keys.edition > node.signing.value.edition || (replacing && !isTaken.value),
          adopt(received: keys)
        {
          isTaken.value = true
        }
        left.step()
      }
    }
    left.step()
  }

  private static func mark(of keys: SigningKeys) -> [UInt8] {
    bigEndianBytes(keys.edition) + Array(keys.current.kid.utf8)
  }

  /// Fetches the host's keys. With etcd, a node without another coordinator asks any node.
  /// `isRoutine`: outside a rotation, a node whose keys have not changed is not asked.
  func fetchKeys(announcedBy sender: NodeID? = nil, isRoutine: Bool = false) {
    let isAlone = keyHost == .none || keyHost == host.own || !hasKeys.value
    let from = backend.keySource(
      host: keyHost, peer: sender ?? (isAlone ? others.randomElement() : nil))
    guard from != .none, from != host.own else { return }
    if isFetchingKeys {
      // They may have changed behind the answer that is on its way.
      mustFetchKeysAgain = true
      return
    }
    let own = node.signing.value
    let poll = host.news.poll(.signingKeys, of: from, request: Self.mark(of: own))
    if isRoutine, poll == nil, own.next == nil, hasKeys.value { return }
    isFetchingKeys = true
    host.calls.call(from, .keys, Self.mark(of: own), timeout: .seconds(2), on: loop) {
      [self] result in
      isFetchingKeys = false
      defer {
        if mustFetchKeysAgain, !isFetchingKeys {
          mustFetchKeysAgain = false
          fetchKeys()
        }
      }
      guard case .success(let bytes) = result else { return }
      if bytes.isEmpty {
        host.news.complete(poll)
        hasKeys.value = true
        return
      }
      guard let keys = SigningKeys(decoding: bytes) else {
        node.log.error("cannot read another node's signing keys", ["from": .of("\(from)")])
        return
      }
      // Between two sets of one edition the coordinator's counts.
      let least = node.signing.value.edition + (from == keyHost ? 0 : 1)
      guard backend.acceptsKeys(areNewer: keys.edition >= least) else { return }
      // The fetch says at once that this node has the keys: a new key waits for that.
      if adopt(received: keys) { fetchKeys(announcedBy: from) }
    }
  }
}
