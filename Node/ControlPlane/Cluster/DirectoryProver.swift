import ClusterMessages
import DataPlane
import Membership
package import NodeCore
import PeerRpc
import SlotStore

/// A node serves its slots only by the data directory that the cluster knows. When it starts it asks all whom it knows, for
/// a second: a node that reaches nobody serves, unless its directory is empty. Then it shows the directory to some each
/// second, so that they know how far it has come, and it hears when another run of it is there.
package final class DirectoryProver: ClusterPart, @unchecked Sendable {
  /// The directory has begun anew with this start: an accepted loss.
  private var isRenewed = false
  /// A round is under way.
  private var isAsking = false
  /// The index of the node that is shown the directory next.
  private var turn = 0

  /// The data directory is proved, and the node is about to serve.
  var onProved: () -> Void = {}

  private unowned let metadata: MetadataState
  private unowned let roster: Roster
  private unowned let seeds: Seeds
  private unowned let members: MembershipHost
  private unowned let maps: MapReceiver

  init(
    _ local: LocalNode, metadata: MetadataState, roster: Roster, seeds: Seeds,
    members: MembershipHost, maps: MapReceiver
  ) {
    self.metadata = metadata
    self.roster = roster
    self.seeds = seeds
    self.members = members
    self.maps = maps
    super.init(local)
  }

  /// The directory as others are shown it.
  func shownDirectory() -> ClusterDataDirectory {
    var out = status.dataDirectory
    out.synced = max(node.store.syncedSequence, out.found)
    out.address = roster.advertised.description
    return out
  }

  // MARK: asking

  /// `done` when all have answered, or are silent for too long.
  func show(
    to nodes: [NodeID], at places: [HostPort], asks: Bool, withState: Bool = false,
    _ done: @escaping ([ProofAnswer]) -> Void
  ) {
    var request = ClusterProveRequest()
    request.relay = roster.shown()
    request.directory = shownDirectory()
    request.revision = maps.newest.revision
    request.founding = roster.founding
    request.asks = asks
    request.withState = withState
    let timeout = Interval.milliseconds(Limits.clusterProofMilliseconds)
    gather(
      nodes.map { ProofAnswer(node: $0) } + places.map { ProofAnswer(place: $0) },
      { asked, end in
        if let place = asked.place {
          calls.ask(at: place, ClusterService.prove, request, timeout: timeout) {
            end(ProofAnswer(node: $1, place: place, response: try? $0.get()))
          }
        } else if let peer = asked.node {
          calls.ask(peer, ClusterService.prove, request, timeout: timeout) {
            end(ProofAnswer(node: peer, response: try? $0.get()))
          }
        }
      }, then: done)
  }

  /// Everything that these nodes have agreed on: the newest map, and of each node what was said last. nil: nothing.
  func learn(from nodes: [NodeID], _ done: @escaping (ClusterState?) -> Void) {
    show(to: nodes, at: [], asks: true, withState: true) { answers in
      let states = answers.filter { $0.node != nil }.compactMap { $0.response?.state }
      done(ClusterState.merged(states))
    }
  }

  /// Addresses to ask besides the nodes that are known: seeds, and where this node was.
  private func places(_ last: HostPort?) -> [HostPort] {
    let own = [roster.advertised, settings.listen]
    var out = Array(seeds.addresses.prefix(Limits.memberSeeds))
    if let last, !own.contains(last), !out.contains(last) { out.append(last) }
    return out
  }

  /// Asks everybody who may know this node's directory; nothing is served meanwhile. `last`: where an earlier run was.
  func askForProof(last: HostPort? = nil, _ done: @escaping ([ProofAnswer]) -> Void) {
    seeds.refresh { [self] in askForProof(at: places(last), done) }
  }

  private func askForProof(at places: [HostPort], _ done: @escaping ([ProofAnswer]) -> Void) {
    show(to: roster.linked.keys.sorted(), at: places, asks: true) { [self] answers in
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
      guard let known = answer.response?.known, known.run != status.dataDirectory.run,
        let place = HostPort(known.address), place != roster.advertised,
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
      roster.noteAddress(Member(id: from, address: relay.address, incarnation: relay.incarnation))
    }
  }

  /// Judges this node's directory by the answers.
  func verdict(_ answers: [ProofAnswer]) -> DirectoryVerdict {
    var words: [DirectoryWord] = []
    for answer in answers {
      guard let response = answer.response, let from = answer.node else { continue }
      if from == own {
        // By one of its own addresses.
        if response.known?.run == status.dataDirectory.run { continue }
        let place = answer.place?.description ?? response.relay?.address ?? ""
        return .held(DirectoryHold(doubt: .copy, by: place, twin: place))
      }
      words.append(
        DirectoryWord(
          doubt: response.doubt, known: response.known,
          by: response.relay?.name ?? roster.name(of: from)))
    }
    // The metadata's own count of accepted losses decides when nobody else has heard of them.
    if roster.accepted > status.dataDirectory.losses {
      words.append(
        DirectoryWord(doubt: .unspecified, known: .awaited(losses: roster.accepted), by: name))
    }
    let verdict = DirectoryVerdict(status.dataDirectory, words)
    // Also when nobody answers: others are to know it for another than the one before the backup was put back.
    if isRestored, !isRenewed {
      let losses = words.map { $0.known?.losses ?? 0 }.max() ?? 0
      return .accepted(losses: max(losses, status.dataDirectory.losses) + 1)
    }
    return verdict
  }

  // MARK: serving

  /// The node goes by another map. Its first one begins the proof.
  func receiveMap() {
    if status.phase == .asking { return proveAndServe() }
    standing.change { $0.isIn = true }
  }

  /// The node has a map, on disk: it shows its directory as the one it goes by, and serves its slots unless somebody knows
  /// better.
  func proveAndServe() {
    if isAsking || isSealed { return }
    isAsking = true
    show(to: roster.linked.keys.sorted(), at: [], asks: false) { [self] answers in
      isAsking = false
      if isSealed { return }
      let isUnanswered: Bool = !answers.isEmpty && answers.allSatisfy { $0.response == nil }
      switch verdict(answers) {
      case .proved where isUnanswered && status.dataDirectory.isNew:
        // An empty directory may stand in for a disk that is not mounted, which only a witness can tell.
        if local.silence.isNews("witness", at: loop.now.monotonic) {
          node.log.warn("this node's data directory is empty, so it waits for another node")
        }
        loop.schedule(after: .seconds(1)) { [self] in
          if status.phase == .asking { proveAndServe() }
        }
      case .proved: serveSlots(after: answers)
      case .accepted(let losses): begin(without: losses)
      case .held(let hold): self.hold(hold)
      }
    }
  }

  /// Takes the newest map that an answer names, and then serves: this node's slots may have failed over while it was down.
  private func serveSlots(after answers: [ProofAnswer]) {
    let ahead = answers.max { $0.response?.revision ?? 0 < $1.response?.revision ?? 0 }
    guard !metadata.isHostedHere, roster.host != own, let peer = ahead?.node,
      ahead?.response?.revision ?? 0 > map.value.revision
    else { return serveSlots() }
    isAsking = true
    maps.catchUp(peer) { [self] _ in
      isAsking = false
      if !isSealed { serveSlots() }
    }
  }

  private func serveSlots() {
    if status.phase == .proved { return }
    if status.dataDirectory.isNew {
      status.dataDirectory.isNew = false
      persistDirectory()
    }
    let wasHeld = status.hold != nil
    status.noteProved()
    roster.refreshOwn()
    node.readiness.setHeld(nil)
    if wasHeld {
      node.log.info("the data directory is the one the cluster knows: serving")
      node.loops[0].post { [self] in local.accounts?.openLog() }
    }
    local.slots?.beginServing()
    onProved()
    // Loops go by the map and hand-overs before any thread that waits for `isIn` goes on.
    let isIn: @Sendable () -> Void = { [standing] in standing.change { $0.isIn = true } }
    // A node restored from a backup first asks what ended since, and then lets the loops serve
    // itself.
    if status.isForgotten { return isIn() }
    let map = map.value
    node.loops[0].post { [self] in
      if local.accounts?.isWithheld == true { return isIn() }
      if wasHeld { gate.restore(owning: { map.owner(of: $0) == self.own }) }
      gate.begin(isIn)
    }
  }

  /// Serves none of this node's slots until the doubt is settled: callers get `unavailable`.
  func hold(_ why: DirectoryHold) {
    loop.assertCurrent()
    let isNews = status.hold.map { !$0.isSame(as: why) } ?? true
    status.noteHeld(why)
    calls.isMuted = !why.twin.isEmpty
    setAside(!why.twin.isEmpty)
    if isNews {
      let text = why.text(node: name, data: node.settings.data)
      let short = why.shortText(node: name)
      node.readiness.setHeld(
        Readiness.Held(why: text, forCallers: short, advice: why.advice(node: name)))
      roster.refreshOwn()
      node.log.error("none of this node's slots are served", ["why": .of(text)])
      gate.withhold(why: short)
    }
    if map.value.version > 0 { standing.change { $0.isIn = true } }
  }

  /// Sets this process aside, or back: another run has taken this node's place for the others.
  func setAside(_ isAside: Bool) {
    guard status.isAside != isAside else { return }
    status.isAside = isAside
    if isAside {
      members.abandon()
      let ids = Array(roster.linked.keys)
      node.loops[0].post { [links = local.links] in for id in ids { links.removePeer(id) } }
    } else {
      calls.isMuted = false
      roster.linkPeers()
      if map.value.version > 0 { members.beginMembership() }
    }
  }

  /// An operator accepted the loss: this directory is the node's from now on.
  private func begin(without losses: UInt64) {
    isAsking = true
    let slots = (0..<UInt16(clamping: maps.newest.slotCount)).filter {
      maps.newest.owner(of: $0) == own
    }
    node.log.warn(
      "this data directory replaces the one that is lost",
      ["slots": .of(slots.count), "loss": .of(Int(clamping: losses))])
    do throws(Fault) {
      try local.slots?.receiveReplacedDisk(in: maps.newest)
    } catch {
      isAsking = false
      return node.log.error("cannot persist the loss of the data directory", ["why": .of(error)])
    }
    isRenewed = true
    status.dataDirectory.id = rows.newDirectoryID()
    status.dataDirectory.losses = losses
    status.dataDirectory.isNew = false
    persistDirectory { [self] in
      isAsking = false
      proveAndServe()
    }
  }

  /// The data was restored from a backup, on purpose, and this is the first start on it: the loss is accepted.
  private var isRestored: Bool { node.restoration.value?.revocations == .unasked }

  private func persistDirectory(_ done: @escaping @Sendable () -> Void = {}) {
    node.store.submit(ClusterRows.set(status.dataDirectory), synced: true) { [self] result in
      loop.post { [self] in
        if case .failure(let fault) = result {
          return node.log.error(
            "cannot persist the identity of the data directory", ["why": .of(fault)])
        }
        done()
      }
    }
  }

  // MARK: time

  /// Once a second: some nodes hear how far this one's disk has come, and all those asked may know better.
  func showInTurn() {
    guard maps.newest.version > 0, !isAsking, status.phase != .asking else { return }
    let isHeld = status.phase == .held
    let all = roster.linked.keys.sorted()
    let count = min(all.count, isHeld ? Limits.clusterDoubtWitnesses : Limits.clusterWitnesses)
    var some = (0..<count).map { all[(turn + $0) % all.count] }
    var polls: [NodeID: NewsBoard.Poll] = [:]
    if !isHeld {
      for id in some {
        polls[id] = local.news.poll(.directories, of: id, request: shownDirectory().encoded())
      }
      some.removeAll { polls[$0] == nil }
    }
    turn += count
    var places: [HostPort] = []
    if let twin = status.hold.flatMap({ HostPort($0.twin) }) { places.append(twin) }
    if some.isEmpty, places.isEmpty { return }
    isAsking = true
    show(to: some, at: places, asks: isHeld) { [self] answers in
      isAsking = false
      for answer in answers where answer.response?.doubt == .unspecified {
        local.news.complete(answer.node.flatMap { polls[$0] })
      }
      if !isSealed { receiveTurn(answers) }
    }
  }

  /// Looks for nodes that are down at the seeds' addresses. When all nodes restart at new addresses, a seed name may list
  /// these only after each node has started. A restore on new machines makes the new addresses a managed node's seeds.
  func findMovedNodes() {
    let isManaged: Bool = local.keyRoster != nil
    guard seeds.hasNames || isManaged, maps.newest.version > 0, !status.isAside,
      status.seconds % 2 == 0,
      roster.linked.contains(where: {
        ($0.value.isNumeric || isManaged) && members.membership?.member($0.key)?.state != .alive
      })
    else { return }
    seeds.refresh { [self] in
      let unknown = Set(seeds.addresses).subtracting(roster.linked.values).shuffled()
      show(to: [], at: Array(unknown.prefix(Limits.memberSeeds)), asks: true) { [self] in
        if !isSealed { learnPlaces($0) }
      }
    }
  }

  private func receiveTurn(_ answers: [ProofAnswer]) {
    // Only another start ends that.
    if status.hold?.isApart == true { return }
    // A held node goes on only by somebody's word.
    if status.phase == .held, !answers.contains(where: { $0.response != nil }) { return }
    switch (verdict(answers), status.phase) {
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

  /// Serves the restored slots. `taken`: a base of other nodes that the slots' own must pass first.
  package func serveRestored(above taken: UInt64?) {
    if isSealed { return }
    do throws(Fault) {
      if let taken { try node.note(highest: taken) }
    } catch {
      node.log.error("cannot persist the highest base", ["why": .of(error)])
      loop.schedule(after: .seconds(1)) { [self] in serveRestored(above: taken) }
      return
    }
    local.slots?.receiveWitness()
    node.readiness.setRestored(nil)
    if status.mayServe {
      gate.restore(owning: { [self] in local.byMap($0) == own })
    }
  }

  /// Whether the data directory may lack what this node has heard since `time`: it is empty or doubted, or has replaced a lost
  /// one and has no data from before.
  package func mayHaveLostData(since time: Instant) -> Bool {
    if status.dataDirectory.isNew || status.phase == .held || isRenewed { return true }
    let firstUse = node.dataAge.since
    return status.dataDirectory.losses > 0 && (firstUse == .zero || firstUse > time)
  }
}

/// The answer of a node that was shown the directory.
struct ProofAnswer: Sendable {
  /// The node by its certificate; nil: nobody answered.
  var node: NodeID?
  var place: HostPort?
  var response: ClusterProveResponse?
}
