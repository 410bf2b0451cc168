import Base
import BaseCrypto
import ClusterMessages
import Codec
import Loop
import Membership
import Report
import Ring
import Settings
import Store

/// The state of this node's proof that it runs on its own data directory. On the cluster's loop.
struct ClusterProof {
  enum Phase { case asking, proved, held }
  var phase = Phase.asking
  var hold: DirectoryHold?
  /// Another run of this node is the node, or it is not known yet: no links, no membership, no word to the host of the
  /// metadata.
  var isAside = true
  /// The directory has begun anew with this start: an accepted loss.
  var isRenewed = false
  /// Rounds under way.
  var isAsking = false
  /// The index of the node that is shown the directory next.
  var turn = 0
  /// The place that each other node's database had reached when this node last wrote it down.
  var kept: [NodeID: UInt64] = [:]
  /// Nodes that showed a directory which is not theirs by what is known here.
  var doubted: [NodeID: Doubted] = [:]

  struct Doubted {
    var doubt: DirectoryDoubt
    var address: String
    var at: Instant
    /// The description of the directory that the node was started on, and ended; empty: it still
    /// runs.
    var ended = ""
  }
}

/// The answer of a node that was shown the directory.
struct ProofAnswer: Sendable {
  /// The node by its certificate; nil: nobody answered.
  var node: NodeID?
  var place: HostPort?
  var response: ClusterProveResponse?
  var fault: Fault?
}

// A node serves its slots only by the data directory that the cluster knows. When it starts it asks all whom it knows, for
// a second: who reaches nobody serves as ever. Then it shows the directory to some each second, so that they know how far
// it has come, and it hears when another run of it is there.
extension ClusterHost {
  /// The directory as others are shown it.
  func shownDirectory() -> ClusterDataDirectory {
    var out = dataDirectory
    out.synced = max(node.store.syncedSequence, out.found)
    out.address = advertised.description
    return out
  }

  // MARK: asking

  /// `done` when all have answered, or are silent for too long.
  func show(
    to nodes: [NodeID], at places: [HostPort], asks: Bool, withState: Bool = false,
    _ done: @escaping ([ProofAnswer]) -> Void
  ) {
    var request = ClusterProveRequest()
    request.relay = shown()
    request.directory = shownDirectory()
    request.revision = newest.revision
    request.founding = founding
    request.asks = asks
    request.withState = withState
    let bytes = request.encoded()
    let gathering = ProofGathering(left: nodes.count + places.count, done)
    if nodes.isEmpty, places.isEmpty { return done([]) }
    let patience = Interval.milliseconds(Limits.clusterProofMilliseconds)
    for peer in nodes {
      calls.ask(peer, "Prove", bytes, timeout: patience) {
        gathering.receive($0, peer, nil)
      }
    }
    for place in places {
      calls.ask(at: place, "Prove", bytes, timeout: patience) { gathering.receive($0, $1, place) }
    }
  }

  /// Addresses to ask besides the nodes that are known: seeds, and where this node was.
  private func places(_ last: HostPort?) -> [HostPort] {
    let own = [advertised, settings.listen]
    var out = settings.seeds.filter { !own.contains($0) }
    if let last, last.isNumeric, !own.contains(last), !out.contains(last) { out.append(last) }
    return out
  }

  /// Asks everybody who may know this node's directory; nothing is served meanwhile. `last`: where an earlier run was.
  func askForProof(last: HostPort? = nil, _ done: @escaping ([ProofAnswer]) -> Void) {
    let places = places(last)
    show(to: linked.keys.sorted(), at: places, asks: true) { [self] answers in
      lookForTwin(answers, asked: places) { [self] answers in
        learnPlaces(answers)
        done(answers)
      }
    }
  }

  /// Another run of this node may still be where it was heard of last.
  private func lookForTwin(
    _ answers: [ProofAnswer], asked: [HostPort], _ done: @escaping ([ProofAnswer]) -> Void
  ) {
    var places: Set<HostPort> = []
    for answer in answers where answer.node != own {
      guard let known = answer.response?.known, known.run != dataDirectory.run,
        let place = HostPort(known.address), place.isNumeric, place != advertised,
        !asked.contains(place)
      else { continue }
      places.insert(place)
    }
    if places.isEmpty { return done(answers) }
    let few = Array(places.prefix(Limits.clusterWitnesses))
    show(to: [], at: few, asks: true) { done(answers + $0) }
  }

  /// Learns the addresses of nodes that answered: all nodes may have other ones than the last time,
  /// and seeds name the new ones.
  private func learnPlaces(_ answers: [ProofAnswer]) {
    for answer in answers {
      guard let from = answer.node, from != own, let relay = answer.response?.relay,
        relay.nodeID == from.value
      else { continue }
      noteAddress(Member(id: from, address: relay.address, incarnation: relay.incarnation))
    }
  }

  /// Judges this node's directory by the answers.
  func verdict(_ answers: [ProofAnswer]) -> DirectoryVerdict {
    var words: [DirectoryWord] = []
    for answer in answers {
      guard let response = answer.response, let from = answer.node else { continue }
      if from == own {
        // By one of its own addresses.
        if response.known?.run == dataDirectory.run { continue }
        let place = answer.place?.description ?? response.relay?.address ?? ""
        return .held(DirectoryHold(doubt: .copy, by: place, twin: place))
      }
      words.append(
        DirectoryWord(
          doubt: response.doubt, known: response.known,
          by: response.relay?.name ?? relays[from]?.name ?? "\(from)"))
    }
    // The metadata's own count of accepted losses decides when nobody else has heard of them.
    if accepted > dataDirectory.losses {
      words.append(
        DirectoryWord(doubt: .unspecified, known: .awaited(losses: accepted), by: name))
    }
    let verdict = DirectoryVerdict(dataDirectory, words)
    // Also when nobody answers: others are to know it for another than the one before the backup was put back.
    if isRestored, !proof.isRenewed {
      let losses = words.map { $0.known?.losses ?? 0 }.max() ?? 0
      return .accepted(losses: max(losses, dataDirectory.losses) + 1)
    }
    return verdict
  }

  // MARK: serving

  /// The node has a map, on disk: it shows its directory as the one it goes by, and serves its slots unless somebody knows
  /// better.
  func proveAndServe() {
    if proof.isAsking || isSealed { return }
    proof.isAsking = true
    show(to: linked.keys.sorted(), at: [], asks: false) { [self] answers in
      proof.isAsking = false
      if isSealed { return }
      switch verdict(answers) {
      case .proved: serveSlots(after: answers)
      case .accepted(let losses): begin(without: losses)
      case .held(let hold): self.hold(hold)
      }
    }
  }

  /// Takes the newest map that an answer names, and then serves: this node's slots may have failed over while it was away.
  private func serveSlots(after answers: [ProofAnswer]) {
    let ahead = answers.max { $0.response?.revision ?? 0 < $1.response?.revision ?? 0 }
    guard !hostsMetadata, host != own, let peer = ahead?.node,
      ahead?.response?.revision ?? 0 > map.value.revision
    else { return serveSlots() }
    proof.isAsking = true
    catchUp(peer) { [self] _ in
      proof.isAsking = false
      if !isSealed { serveSlots() }
    }
  }

  private func serveSlots() {
    if proof.phase == .proved { return }
    if dataDirectory.isNew {
      dataDirectory.isNew = false
      keepDirectory()
    }
    let wasHeld = proof.hold != nil
    proof.phase = .proved
    proof.hold = nil
    relays[own] = shown()
    node.readiness.setHeld(nil)
    if wasHeld {
      node.log.info("the data directory is the one the cluster knows: serving")
      node.loops[0].post { [self] in accounts?.openBook() }
    }
    slots?.beginServing()
    etcd.apply()
    // Loops go by the map and hand-overs before any thread that waits for `isIn` goes on.
    let isIn: @Sendable () -> Void = { [standing] in standing.change { $0.isIn = true } }
    // A node put back from a backup first asks what ended since, and then lets the loops serve
    // itself.
    if exile.isOn { return isIn() }
    let map = map.value
    node.loops[0].post { [self] in
      if accounts?.isWithheld == true { return isIn() }
      if wasHeld { gate.restore(owning: { map.owner(of: $0) == self.own }) }
      gate.begin(isIn)
    }
  }

  /// Serves none of this node's slots until the doubt is settled: callers get `unavailable`.
  func hold(_ why: DirectoryHold) {
    let isNews = proof.hold.map { !$0.isSame(as: why) } ?? true
    proof.phase = .held
    proof.hold = why
    calls.isMuted = !why.twin.isEmpty
    setAside(!why.twin.isEmpty)
    if isNews {
      let text = why.text(node: name, data: node.settings.data)
      let short = why.shortText(node: name)
      node.readiness.setHeld(
        Readiness.Held(why: text, forCallers: short, advice: why.advice(node: name)))
      relays[own] = shown()
      node.log.error("none of this node's slots are served", ["why": .of(text)])
      gate.withhold(why: short)
    }
    if map.value.version > 0 { standing.change { $0.isIn = true } }
  }

  /// Sets this process aside, or back: another run has taken this node's place for the others.
  func setAside(_ isAside: Bool) {
    guard proof.isAside != isAside else { return }
    proof.isAside = isAside
    if isAside {
      loop.cancel(memberTimer)
      membership = nil
      if let links {
        let ids = Array(linked.keys)
        node.loops[0].post { for id in ids { links.removePeer(id) } }
      }
    } else {
      calls.isMuted = false
      linkPeers()
      if map.value.version > 0 { beginMembership() }
    }
  }

  /// An operator accepted the loss: this directory is the node's from now on.
  private func begin(without losses: UInt64) {
    proof.isAsking = true
    let slots = (0..<UInt16(clamping: newest.slotCount)).filter { newest.owner(of: $0) == own }
    node.log.warn(
      "this data directory takes the place of the one that is lost",
      ["slots": .of(slots.count), "loss": .of(Int(clamping: losses))])
    do throws(Fault) {
      // A restore has done so for all slots.
      if !isRestored { try plane.receiveLoss(of: slots, why: .accepted) }
    } catch {
      proof.isAsking = false
      return node.log.error("the loss cannot be kept", ["why": .of(error)])
    }
    proof.isRenewed = true
    dataDirectory.id = rows.newDirectoryID()
    dataDirectory.losses = losses
    dataDirectory.isNew = false
    keepDirectory { [self] in
      proof.isAsking = false
      proveAndServe()
    }
  }

  /// The data was put back from a backup, on purpose, and this is the first start on it: the loss is accepted.
  private var isRestored: Bool { node.restoration.value?.revocations == .unasked }

  private func keepDirectory(_ done: @escaping @Sendable () -> Void = {}) {
    node.store.submit(ClusterRows.set(dataDirectory), synced: true) { [self] result in
      loop.post { [self] in
        if case .failure(let fault) = result {
          return node.log.error("the data directory cannot be marked", ["why": .of(fault)])
        }
        done()
      }
    }
  }

  // MARK: time

  /// Once a second: some nodes hear how far this one's disk has come, and all those asked may know better.
  func showInTurn() {
    guard newest.version > 0, !proof.isAsking, proof.phase != .asking else { return }
    let isHeld = proof.phase == .held
    let all = linked.keys.sorted()
    let count = min(all.count, isHeld ? Limits.clusterDoubtWitnesses : Limits.clusterWitnesses)
    let some = (0..<count).map { all[(proof.turn + $0) % all.count] }
    proof.turn += count
    var places: [HostPort] = []
    if let twin = proof.hold.flatMap({ HostPort($0.twin) }) { places.append(twin) }
    if some.isEmpty, places.isEmpty { return }
    proof.isAsking = true
    show(to: some, at: places, asks: isHeld) { [self] answers in
      proof.isAsking = false
      if !isSealed { receiveTurn(answers) }
    }
  }

  private func receiveTurn(_ answers: [ProofAnswer]) {
    // Only another start ends that.
    if proof.hold?.isApart == true { return }
    // A held node goes on only by somebody's word.
    if proof.phase == .held, !answers.contains(where: { $0.response != nil }) { return }
    switch (verdict(answers), proof.phase) {
    case (.proved, .held):
      setAside(false)
      proveAndServe()
    case (.accepted(let losses), .held):
      setAside(false)
      begin(without: losses)
    case (.accepted, .proved):
      // An operator took it for lost: nothing is served while the loss is written down, with the next word.
      hold(DirectoryHold(doubt: .other, by: name))
    case (.held(let why), _):
      lookForTwin(answers, asked: answers.compactMap(\.place)) { [self] answers in
        if isSealed { return }
        if case .held(let now) = verdict(answers) { hold(now) } else { hold(why) }
      }
    default: break
    }
  }
}

/// Waits for all who were shown the directory. On the cluster's loop.
private final class ProofGathering: @unchecked Sendable {
  private var left: Int
  private var answers: [ProofAnswer] = []
  private let done: ([ProofAnswer]) -> Void

  init(left: Int, _ done: @escaping ([ProofAnswer]) -> Void) {
    self.left = left
    self.done = done
  }

  func receive(_ result: Result<[UInt8], Fault>, _ node: NodeID?, _ place: HostPort?) {
    var answer = ProofAnswer(node: node, place: place)
    switch result {
    case .success(let bytes): answer.response = try? ClusterProveResponse(decoding: bytes)
    case .failure(let fault): answer.fault = fault
    }
    answers.append(answer)
    left -= 1
    if left == 0 { done(answers) }
  }
}
