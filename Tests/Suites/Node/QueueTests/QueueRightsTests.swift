import AdminMessages
import Base
import ChannelMessages
import Codec
import Queue
import QueueSim
import Rights
import Testing

extension Rig {
  fileprivate mutating func apply(_ change: (inout SimRights) -> Void) {
    var rules = SimRights()
    change(&rules)
    rights.receive(rules.nextTable())
    settle()
  }

  /// Attaches a client of the present revision with a certificate. With `slots`, it is a worker.
  fileprivate mutating func join(
    _ id: UInt64, as name: String, slots: UInt32? = nil, expiresUnix: Int64 = 0
  ) {
    let party = Party(tenant: "acme", name: name, issuedUnix: 5, expiresUnix: expiresUnix)
    let open = QueueRequest(
      kind: .open, milliseconds: 60_000, worker: slots == nil ? 0 : id, stamp: stamp,
      slots: slots ?? 0,
      revision: Limits.queueRevision)
    engine.attach(id, QueueClient(tenant: "acme", party: party), open, at: now)
    renewing[id] = slots
    if slots != nil { configure(callers: [], by: id) }
    settle()
  }
}

@Suite("Policies and bans in a queue", .timeLimit(.minutes(10)))
struct QueueRightsTests {
  @Test("Only a worker that follows the policy gets the calls of a listed tenant")
  func listedGuest() {
    var rig = Rig()
    rig.apply { $0.listed = ["globex/bob": 0] }
    rig.attach(3, "globex", agent: "bob")
    rig.attach(4, "globex", agent: "eve")
    rig.submit(1, from: 3)
    #expect(rig.closed == [1: .forbidden, 4: .forbidden] && rig.leases.isEmpty)
    rig.join(5, as: "shop", slots: 1)
    #expect(rig.holders == [5] && rig.leases.last?.response.policySerial == 1)
    rig.configure(callers: ["initech"], by: 5)
    #expect(rig.closed[3] == .forbidden)
  }

  @Test("A revocation cancels running and stored calls, and no retry brings one back")
  func revokedCaller() {
    var rig = Rig()
    rig.join(3, as: "ada")
    for number: UInt8 in 1...3 { rig.submit(number, from: 3) { $0.keyed = true } }
    rig.answer(.reject)
    rig.apply { $0.revoked["acme/ada"] = 6 }
    #expect(rig.closed == [3: .keyRevoked] && rig.endings(2).last == "cancelled")
    for number: UInt8 in 1...3 {
      #expect(rig.status(number).reason == "the policy of acme revokes acme/ada")
    }
    rig.apply { _ in }
    #expect(rig.change(.retry(.dead)) == 0)
    #expect(rig.order == [1, 2])
  }

  @Test(
    "A revoked worker loses its leases and terms after its stream has closed",
    arguments: [UInt32(1), 2])
  func revokedWorker(attempts: UInt32) {
    var rig = Rig(slots: 0, attempts: attempts)
    rig.join(3, as: "thief", slots: 1)
    rig.configure(callers: ["*"], by: 3)
    rig.submit(1)
    rig.answer(.progress)
    rig.engine.detach(3, at: rig.now)
    rig.renewing = [2: 1]
    rig.apply { $0.revoked["acme/thief"] = 6 }
    rig.pass(milliseconds: 200)
    #expect(rig.holders == (attempts == 1 ? [3] : [3, 2]) && rig.engine.config.callers.isEmpty)
    #expect(rig.leases.last?.response.budget?.counted == 1)
    #expect(rig.endings(1) == (attempts == 1 ? ["dead_letter"] : []))
  }

  @Test(
    "A state of a revoked worker reaches no handler and no hook, also if another has saved it again",
    arguments: ["thief", "idler"], [false, true])
  func revokedAuthor(revoked: String, isCancelledFirst: Bool) {
    var rig = Rig(named: "acme/echo")
    rig.join(1, as: "ada")
    for (id, name) in [(UInt64(2), "thief"), (3, "honest")] {
      rig.join(id, as: name, slots: 1)
      if id == 2 { rig.submit(1) { $0.keyed = true } }
      rig.pass(milliseconds: 2_000)
      var state = QueuePiece(data: [20], role: .stateEnd)
      state.asksLastTurn = true
      rig.answer { $0.piece = state }
      rig.renewing = [:]
      rig.engine.detach(id, at: rig.now)
      rig.pass(milliseconds: 61_000)
    }
    #expect(rig.holders == [2, 3])
    if isCancelledFirst { rig.send(1, QueueRequest(kind: .cancel, id: Rig.id(1), cancellation: 9)) }
    rig.apply { $0.revoked["acme/\(revoked)"] = 6 }
    rig.join(4, as: "honest", slots: 1)
    rig.pass(milliseconds: 2_000)
    let turn = rig.leases.last?.response.lastTurn ?? []
    let code = turn.isEmpty ? nil : try? QueueLastTurn(decoding: turn).code
    #expect(rig.holders.last == 4)
    #expect(code == (revoked == "thief" ? "" : isCancelledFirst ? "cancelled" : nil))
  }

  @Test("After an expiry, a running call finishes and nothing new begins")
  func expiry() {
    var rig = Rig(named: "acme/echo")
    rig.join(2, as: "shop", slots: 1, expiresUnix: 1_800_000_000)
    rig.join(1, as: "ada", expiresUnix: 1_800_000_000)
    rig.submit(1)
    rig.submit(2)
    rig.pass(milliseconds: 1_100)
    rig.submit(3)
    rig.answer()
    #expect(rig.status(1).stage == .succeeded)
    #expect(rig.order == [1] && rig.endings(1) == ["token_expired"])
    #expect(rig.engine.figures(at: rig.now).obstacles.first?.kind == "credential")
    rig.join(3, as: "shop", slots: 1)
    #expect(rig.order == [1, 2])
  }

  @Test("A rate charges each call once, and only the main queue counts it")
  func rate() {
    var rig = Rig()
    rig.apply { $0.listed = ["acme/*": 2] }
    for number: UInt8 in [1, 1, 2, 2, 3] { rig.submit(number) }
    #expect(rig.sent[1]?.last?.retryAfterMs == 500)
    rig.pass(milliseconds: 500)
    rig.submit(3)
    #expect(rig.endings(1) == ["overloaded"])
    var lane = Rig.lane()
    lane.apply { $0.listed = ["acme/*": 2] }
    lane.submit(1)
    #expect(lane.configs(1).last?.lanesClosed == true && lane.endings(1) == ["lane_closed"])
  }

  @Test("Another tenant's backlog does not lock the skill's own tenant out")
  func maxWaiting() {
    var queue = BacklogRig()
    queue.config.callers = ["globex"]
    queue.config.maxWaiting = 2
    queue.configure()
    queue.rig.attach(4, "globex")
    queue.submit(3, from: 4)
    queue.submit(3)
    #expect(queue.rig.endings(4) == ["overloaded"] && queue.rig.endings(1) == ["overloaded"])
  }

  @Test("A backlog is read once, and only if one of its callers has lost the right")
  func roster() throws {
    var queue = BacklogRig()
    queue.submit(300)
    queue.submit(100, from: 2)
    _ = queue.restingBytes()
    try queue.failOver()
    var revoked: [String: Int64] = [:]
    for (agent, waiting) in [("c3", 400), ("c2", 300), ("c4", 300)] {
      _ = queue.restingBytes()
      let stub: QueueStub = queue.rig.engine.makeStub(at: queue.rig.now)
      queue.rig.readCount = 0
      revoked["acme/\(agent)"] = 1_900_000_000
      queue.rig.apply { $0.revoked = revoked }
      #expect(queue.counts()[0] == waiting)
      #expect((queue.rig.readCount > 0) == (agent == "c2"))
      #expect(
        stub.mayLoseCalls(in: queue.rig.engine.name, under: queue.rig.rights) == (agent == "c2"))
    }
  }

  @Test("An owner with an older policy holds the calls that a newer one has admitted")
  func olderPolicy() throws {
    var rig = Rig(slots: 0)
    var rules = SimRights()
    rules.listed = ["acme/billing": 0]
    let older: RightsTable = rules.nextTable()
    rules.listed = nil
    let newer: RightsTable = rules.nextTable()
    rig.rights.receive(newer)
    rig.submit(1) { $0.keyed = true }
    rig.rights.receive(older)
    try rig.reload()
    rig.addWorker(2)
    #expect(rig.leases.isEmpty)
    rig.rights.receive(newer)
    rig.settle()
    #expect(rig.order == [1])
  }

  @Test("The first policy leaves the jobs without a name to the worker")
  func sealedName() {
    var rig = Rig(slots: 0)
    rig.submit(1) { $0.keyed = true }
    rig.apply { _ in }
    rig.submit(2) { $0.keyed = true }
    rig.apply { $0.listed = ["acme/job-*": 0] }
    rig.join(3, as: "shop", slots: 2)
    #expect(rig.order == [1] && rig.engine.totals.failed == 1)
  }

  @Test("A new endorsement of the newest key adds no key")
  func endorsement() {
    var rig = Rig()
    var config: QueueConfig = rig.engine.config
    config.keys[0].endorsement = [1]
    rig.send(2, QueueRequest(kind: .configure, config: config))
    rig.configure(callers: [])
    #expect(rig.engine.config.keys == config.keys)
    #expect(rig.configs(1).last?.config?.keys.map(\.endorsement) == [[1]])
  }

  @Test("The simulator passes, and finds its planted bug")
  func simulation() {
    #expect(RightsWorld.run(seed: 1).violation == nil)
    #expect((1...5).contains { RightsWorld.run(seed: $0, fault: .judgedOnlyOnce).violation != nil })
  }
}
