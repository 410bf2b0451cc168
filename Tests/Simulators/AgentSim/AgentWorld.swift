import Base
import FoundationEssentials
import MLS
import TestKit

@testable import AgentChannels
@testable import AgentKit

/// Programs on real channel engines and stores around one real node engine, in one thread under a seed. Every call and every
/// message that is read goes past the `PromiseChecker`. `AgentSchedule` decides what happens; tests call the same steps by hand.
///
/// The seed fixes the schedule. Keys are random, and no decision depends on them.
///
/// It leaves out `ChannelHost`, the token API and the Python layers, which have tests against a real node, and power cuts,
/// which Tests/System/channels/mls_steps.py makes. An error that no injected fault explains is a violation too. A message
/// that a snapshot takes back is exempt if its sender is gone.
final class AgentWorld: @unchecked Sendable {
  /// A call that a program has made.
  final class Call: @unchecked Sendable {
    let what: String
    let program: SimProgram
    let timeout: Instant?
    /// "ok", "timeout", "crashed" or an error's code; nil while it waits.
    var outcome: String?

    init(_ what: String, _ program: SimProgram, timeout: Instant?) {
      self.what = what
      self.program = program
      self.timeout = timeout
    }
  }

  static let home = ChannelGroup.home(of: SimRelay.channel)

  var random: SimRandom
  let relay: SimRelay
  var checker = PromiseChecker()
  var roles = RoleChecker()
  private(set) var programs: [SimProgram] = []
  private(set) var calls: [Call] = []
  /// Error codes that the faults so far can cause. Any other is a violation.
  var expected: Set<String> = ["closed"]
  /// The codes that programs have got, by count.
  private(set) var errors: [String: Int] = [:]
  private(set) var marks: Set<ChannelMark> = []
  var trace: ((String) -> Void)?
  private(set) var now = Now(monotonic: .zero, wall: Instant.zero + .seconds(1_780_000_000))

  private let faults: ChannelFaults
  private let folder: String
  /// Memberships, by their signature keys; and the key packages that wait for a Welcome, by seat.
  private var seats: [[UInt8]: Int] = [:]
  private var joiners:
    [Int: (program: SimProgram, package: KeyPackageSecrets, secret: InvitationSecret?)] = [:]
  private var welcomes: [(seat: Int, welcome: [UInt8])] = []
  /// Messages by the anchors of their ciphertexts.
  private var ciphertexts: [[UInt8]: Int] = [:]
  private var orphans: [SimConnection] = []
  private var producers: UInt64 = 0
  /// The first thing that a callback has found wrong.
  private var violation: (any Error)?

  init(seed: UInt64, retained: UInt64 = 0, isArchived: Bool = true, faults: ChannelFaults = []) {
    random = SimRandom(seed: seed)
    relay = SimRelay(retained: retained, isArchived: isArchived)
    self.faults = faults
    // A directory in memory makes the store's syncs cheap.
    let files = FileManager.default
    let parent =
      files.isWritableFile(atPath: "/dev/shm") ? "/dev/shm" : files.temporaryDirectory.path
    folder = parent + "/posthouse-agents-" + UUID().uuidString
  }

  func end() {
    for program in programs { _ = program.stop(.crash) }
    try? FileManager.default.removeItem(atPath: folder)
  }

  // MARK: programs

  func makeProgram(_ name: String) -> SimProgram { makeProgram(name, tenant: AgentWorld.home) }

  func makeProgram(_ name: String, tenant: String) -> SimProgram {
    programs.append(SimProgram(name, tenant: tenant, number: programs.count, in: folder))
    return programs.last!
  }

  private func makeSeat(_ package: KeyPackageSecrets) -> Int {
    seats[package.package.leaf.signatureKey] = seats.count
    return seats.count - 1
  }

  func create(_ program: SimProgram, requiresVerified: Bool = false) throws {
    let package = try Forgery.keyPackage(program.name, credential: program.settings.credential)
    let group = try ChannelGroup(
      creating: SimRelay.channel, package, requiresVerified: requiresVerified)
    group.mayReplace = true
    try stop(program, .clean)
    program.memory.seat = makeSeat(package)
    try start(program, group)
  }

  func start(
    _ program: SimProgram, _ group: ChannelGroup? = nil, prepare: (ChannelGroup) -> Void = { _ in }
  ) throws {
    guard program.run == nil else { return }
    trace?("\(program.label) starts")
    producers += 1
    try program.start(group, relay, producer: producers, faults: faults, at: now, prepare: prepare)
    try step(program) { _ in }
  }

  func stop(_ program: SimProgram, _ how: SimProgram.Stop) throws {
    guard let connection = program.stop(how) else { return }
    trace?("\(program.label) stops: \(how)")
    orphans.append(connection)
    for call in calls where call.program === program && call.outcome == nil {
      if how != .crash { throw Violation("\(call.what) of \(program.label) outlives the close") }
      call.outcome = "crashed"
    }
  }

  /// Gives a program's engine an input, and carries out its effects.
  func step(_ program: SimProgram, _ input: (ChannelEngine) throws -> Void) throws {
    guard let run = program.run else { return }
    let epoch = run.engine.group.epoch
    try input(run.engine)
    marks.formUnion(run.engine.group.marks)
    while run.engine.hasMoreToPublish { run.engine.advance(at: now) }
    if !run.engine.effects.isEmpty { noteCiphertexts(run.engine) }
    if run.connection.carryOut(run.engine, at: now) {
      for (requests, welcome) in try run.engine.store.undeliveredWelcomes() {
        welcomes += requests.map { (Int($0)!, welcome) }
        try run.engine.store.noteDelivered(requests)
      }
    }
    if run.engine.group.epoch != epoch { try roles.check(run.engine.group, of: program) }
    if let violation { throw violation }
  }

  private func noteCiphertexts(_ engine: ChannelEngine) {
    for one in engine.window.inFlight.reversed() {
      guard case .data(let data)? = one.item?.content else { continue }
      let id = Int(UInt64(bigEndianBytes: data[..<8]))
      if ciphertexts.updateValue(id, forKey: Array(one.publish.payload.suffix(16))) != nil {
        return
      }
    }
  }

  // MARK: calls

  private func makeCall(_ what: String, _ program: SimProgram, _ timeout: Interval?) -> Call {
    trace?("\(program.label) calls \(what)")
    if calls.count > 64 { calls.removeAll { $0.outcome != nil } }
    calls.append(Call(what, program, timeout: timeout.map { now.monotonic + $0 }))
    return calls.last!
  }

  private func finish(_ call: Call, _ error: AgentError?) {
    guard call.outcome == nil else { return }
    call.outcome = error?.code ?? "ok"
    trace?("\(call.program.label): \(call.what): \(call.outcome!)")
    if let error { note(error, of: call.program) }
  }

  private func note(_ error: AgentError, of program: SimProgram) {
    errors[error.code, default: 0] += 1
    if expected.contains(error.code) || roles.offenders.contains(program.fullName) { return }
    violation =
      violation ?? Violation("\(program.label) got an error that no fault explains: \(error)")
  }

  private func otherSeats(_ group: ChannelGroup) -> Set<Int> {
    let others = group.mls.members.filter { $0.leaf != group.ownLeaf }
    return Set(others.compactMap { seats[$0.node.signatureKey] })
  }

  @discardableResult
  func send(_ program: SimProgram, timeout: Interval? = nil, bytes: Int = 0) throws -> Call? {
    guard program.engine != nil else { return nil }
    let id = checker.receiveSend(.init(sender: program.fullName, senderSeat: program.memory.seat))
    let call = makeCall("send \(id)", program, timeout)
    program.run!.sends += 1
    let turn = program.run!.sends
    let data = bigEndianBytes(UInt64(id)) + [UInt8](repeating: 0, count: bytes)
    let item = Outgoing(content: .data(data), isWanted: { call.outcome == nil }) { [self] result in
      if case .failure(let error) = result { return finish(call, error) }
      guard call.outcome == nil, let run = program.run,
        let time = relay.times[(try! result.get()).sequence]
      else { return }
      if turn < run.acknowledged { violation = Violation("\(call.what) overtook an earlier send") }
      program.run?.acknowledged = turn
      checker.receiveReceipt(id, time: time, seats: otherSeats(run.engine.group))
      finish(call, nil)
    }
    try step(program) { $0.send([item], at: now) }
    return call
  }

  /// `accepted` gets the commit.
  @discardableResult
  func change(
    _ program: SimProgram, _ change: GroupChange, timeout: Interval? = nil,
    accepted: @escaping @Sendable (PendingCommit) -> Void = { _ in }
  ) throws -> Call {
    let call = makeCall(String("\(change)".prefix { $0 != "(" }), program, timeout)
    roles.receive(change, by: program)
    let item = CommitQueue.Item(change: change, isWanted: { call.outcome == nil }) {
      [self] result in
      if case .failure(let error) = result { return finish(call, error) }
      if call.outcome == nil, let commit = try! result.get() { accepted(commit) }
      finish(call, nil)
    }
    try step(program) { $0.change(item, at: now) }
    return call
  }

  /// Has a member add programs: one by hand, or several as the holders of an invitation. They join with `deliverWelcomes`.
  @discardableResult
  func add(
    _ new: [SimProgram], by member: SimProgram, byHand: Bool, lifetime: Int64? = nil,
    secret: InvitationSecret? = nil
  ) throws -> Call {
    let notAfter = lifetime.map { UInt64((now.wall - .zero).wholeSeconds + $0) } ?? .max
    let requests = try new.map { program in
      let package = try Forgery.keyPackage(
        program.name, notAfter: notAfter, secret: secret, credential: program.settings.credential)
      let seat = makeSeat(package)
      joiners[seat] = (program, package, secret)
      return JoinRequest(id: "\(seat)", package: package.package, tenant: program.tenant)
    }
    guard byHand else { return try change(member, .admit(requests)) }
    var joiner = Joiner(requests[0].package, tenant: new[0].tenant, home: AgentWorld.home)
    joiner.isVerified = member.engine?.group.standing(of: joiner) == .certified
    return try change(member, .add(joiner, welcomeAtRelay: false)) { [self] commit in
      welcomes.append((Int(requests[0].id)!, commit.welcomes[0].welcome))
    }
  }

  /// Lets joiners in that are in no group, or have been told that theirs has ended.
  func deliverWelcomes() throws {
    let all = welcomes
    welcomes = []
    for (seat, bytes) in all {
      guard let (program, package, secret) = joiners.removeValue(forKey: seat),
        program.memory.seat == nil || program.hasSeenEnding
      else { continue }
      let group = try ChannelGroup(
        joining: SimRelay.channel, try MLSMessage(decoding: bytes).welcome!, package)
      try stop(program, .clean)
      trace?("\(program.label) joins in epoch \(group.epoch), seat \(seat)")
      program.memory.seat = seat
      try start(program, group) {
        $0.receiveWelcome(
          package.package, secret: secret, channelID: Forgery.groupID, verifier: $0.verifier!
        ) { _ in false
        }
      }
    }
  }

  // MARK: reading

  /// Has a program ask for its next message, as an iterator does. Returns what it got; nil: nothing new.
  @discardableResult
  func read(_ program: SimProgram) throws -> SimProgram.Event? {
    guard let inbox = program.engine?.inbox else { return nil }
    if let (number, event) = program.run?.inHand {
      try inbox.finish(number)
      program.memory.history.append(event)
      program.run?.inHand = nil
    }
    var event: SimProgram.Event?
    let taken = Result { () throws(AgentError) in try inbox.take(atMost: 1, holds: true) }
    switch taken {
    case .success(let taken): event = try taken.map { try receive($0, program, inbox) }
    case .failure(let error):
      note(error, of: program)
      if error == program.engine?.ending, !program.hasSeenEnding {
        event = .ended(seat: program.memory.seat!)
        program.memory.history.append(event!)
        trace?("\(program.label) is told \(error.code)")
      }
    }
    if let violation { throw violation }
    return event
  }

  private func receive(_ taken: Inbox.Taken, _ program: SimProgram, _ inbox: Inbox) throws
    -> SimProgram.Event
  {
    let message = taken.messages[0]
    if let loss = message.loss {
      trace?("\(program.label) is told \(loss.text)")
      note(loss, of: program)
      try inbox.finish(taken.first)
      program.memory.history.append(.loss)
      return .loss
    }
    let id = Int(UInt64(bigEndianBytes: message.data[..<8]))
    guard let time = program.memory.arrivals[[UInt64(id), message.sequence]] else {
      throw Violation("\(program.label) read message \(id) at a sequence that did not have it")
    }
    trace?("\(program.label) reads \(id) at \(message.sequence)")
    let sender = "\(message.member?.tenant ?? "?")/\(message.member?.name ?? "?")"
    try checker.checkDelivery(id, time: time, from: sender, to: program)
    program.run?.inHand = (taken.first, .message(id: id, time: time))
    return .message(id: id, time: time)
  }

  // MARK: time and the network

  /// Moves some of what is on its way between one program and the relay.
  func pump(_ program: SimProgram, requests: Int, replies: Int) throws {
    guard let connection = program.run?.connection else { return }
    connection.deliverRequests(requests)
    for _ in 0..<replies where connection.isBusy {
      let most = random.within(1...40)
      try step(program) { engine in
        connection.deliverReplies(most, to: engine, at: now) { entry, time in
          guard let key = ciphertexts[entry.anchor].map({ [UInt64($0), entry.sequence] }) else {
            return
          }
          program.memory.arrivals[key] = program.memory.arrivals[key] ?? time
        }
      }
    }
  }

  /// Lets requests of ended runs arrive.
  func pumpOrphans(_ count: Int) {
    for connection in orphans { connection.deliverRequests(count) }
    orphans.removeAll { !$0.hasRequests }
  }

  func resetConnections() {
    for connection in orphans + programs.compactMap({ $0.run?.connection }) { connection.reset() }
    orphans = []
  }

  func pass(_ interval: Interval) throws {
    now = Now(monotonic: now.monotonic + interval, wall: now.wall + interval)
    for call in calls where call.outcome == nil {
      if let timeout = call.timeout, timeout <= now.monotonic { call.outcome = "timeout" }
    }
    for program in programs { try step(program) { $0.receiveTick(at: now) } }
  }

  /// Delivers everything that is on its way, and what that brings, without letting time pass.
  func flush() throws {
    for _ in 0..<10_000 {
      pumpOrphans(.max / 2)
      try deliverWelcomes()
      let busy = programs.filter { $0.run?.connection.isBusy == true }
      if busy.isEmpty { return }
      for program in busy { try pump(program, requests: 300, replies: 20) }
    }
    throw Violation("the agents and the relay talk without end")
  }

  /// Runs for longer than any backoff and timeout of the engine, and has every program read all that it can.
  func settle() throws {
    for _ in 0..<6 {
      try flush()
      try pass(.seconds(11))
    }
    try flush()
    for program in programs { while try read(program) != nil {} }
  }

  func check(isFinal: Bool) throws {
    for program in programs {
      let group = isFinal ? program.engine?.group : nil
      try checker.check(program, isFinal: group != nil, known: group.map(otherSeats) ?? [])
    }
    guard isFinal, let call = calls.first(where: { $0.outcome == nil }) else { return }
    throw Violation("\(call.what) of \(call.program.label) waits without end")
  }
}
