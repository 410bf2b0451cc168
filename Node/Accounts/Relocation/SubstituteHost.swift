import BaseCrypto
import ClusterMessages
import ControlPlane
import DataPlane
import Engine
import NodeCore
import PeerRpc
import SlotStore
import Token

/// Writes the pages of a `TenantCopy` into the substitutes that this node owns, one call at a time for each. On loop 0.
///
/// The map may move the tenant as soon as a freeze's copy is complete, before this node hears of it. So the last page persists a
/// *seal*, and a sealed substitute takes nothing more in that freeze. The seal is a row of table `meta`:
///
///     substitute/, slot u16    u64 the revision of the freeze, u64 the slot's ownership epoch
final class SubstituteHost: RelocationPart, @unchecked Sendable {
  private typealias Reply = ClusterCalls.Answer<ClusterFillResponse>

  /// The session of each slot, which any failure ends.
  private var sessions: [UInt16: (id: UInt64, epoch: UInt64)] = [:]
  private var busy: Set<UInt16> = []

  init(_ tokens: ClusterTokens) { super.init(tokens, at: .substitute) }

  /// Before the node listens for others.
  func serve() {
    host.calls.serve(ClusterService.fillSubstitute) { [unowned self] request, from, reply in
      let step = request.step ?? ClusterRelocateRequest()
      awaitAssignment(for: step) { [self] result in
        guard case .success(let work) = result else { return reply(.failure(result.fault!)) }
        // The source asks whether it may erase its rows.
        if work.phase == .erasing { return reply(.success(ClusterFillResponse())) }
        guard map.owner(of: work.source) == from,
          busy.insert(work.slot).inserted
        else {
          return reply(.failure(Fault(.conflict, "slot \(work.slot) is busy with another copy")))
        }
        receive(request, step, work) { [self] answer in
          busy.remove(work.slot)
          if answer.fault != nil { sessions[work.slot] = nil }
          reply(answer)
        }
      }
    }
  }

  private static func seal(_ step: ClusterRelocateRequest, _ work: Assignment) -> Row {
    Row(
      key: Array("substitute/".utf8) + bigEndianBytes(work.slot),
      value: bigEndianBytes(step.since) + bigEndianBytes(work.epoch))
  }

  private func receive(
    _ request: ClusterFillRequest, _ step: ClusterRelocateRequest, _ work: Assignment,
    _ reply: @escaping Reply
  ) {
    let seal = Self.seal(step, work)
    read(for: step, work) { store throws(Fault) in
      try store.get(.meta, key: seal.key) == seal.value
    } then: { [self] result in
      switch result {
      case .failure(let fault): reply(.failure(fault))
      case .success(true):
        // The last page may lack its quorum.
        sessions[work.slot] = nil
        let answer = ClusterFillResponse(epoch: work.epoch, complete: true)
        write(TokenRows.barrier(work.slot), isLast: true, work, reply) { [self] in
          open(step, work, answer, reply)
        }
      case .success where request.session == 0: begin(step, work, reply)
      case .success: take(request, step, work, reply)
      }
    }
  }

  private func begin(_ step: ClusterRelocateRequest, _ work: Assignment, _ reply: @escaping Reply) {
    read(for: step, work) { store throws(Fault) in
      try TenantCopy.begin(in: work.slot, epoch: work.epoch, store: store)
    } then: { [self] result in
      guard case .success(let (set, target)) = result else { return reply(.failure(result.fault!)) }
      let id = Random.uint64() | 1
      sessions[work.slot] = (id, work.epoch)
      let answer = ClusterFillResponse(
        session: id, epoch: work.epoch, nextIndex: target.nextIndex, base: target.base)
      write(set, work, reply) { reply(.success(answer)) }
    }
  }

  private func take(
    _ request: ClusterFillRequest, _ step: ClusterRelocateRequest, _ work: Assignment,
    _ reply: @escaping Reply
  ) {
    guard let session = sessions[work.slot], session == (request.session, work.epoch) else {
      return reply(.failure(Fault(.conflict, "the copy in slot \(work.slot) was given up")))
    }
    var set = WriteSet()
    guard set.append(operations: request.operations),
      SlotRows.slots(of: set).allSatisfy({ $0 == work.slot }),
      !request.last || work.phase == .frozen
    else { return reply(.failure(Fault(.badRequest, "a page of a copy cannot be read"))) }
    let answer = ClusterFillResponse(session: session.id, epoch: work.epoch)
    guard request.last else { return write(set, work, reply) { reply(.success(answer)) } }
    let seal = Self.seal(step, work)
    set.put(.meta, key: seal.key, value: seal.value)
    // A last page without rows must still wait for a quorum.
    set.append(operations: TokenRows.barrier(work.slot).bytes)
    write(set, isLast: true, work, reply) { [self] in open(step, work, answer, reply) }
  }

  private func write(
    _ set: WriteSet, isLast: Bool = false, _ work: Assignment, _ reply: @escaping Reply,
    then next: @escaping @Sendable () -> Void
  ) {
    if set.isEmpty { return next() }
    commit(to: work.slot, needsFollower: isLast) {
      node.store.submit(set, synced: true, on: $0)
    } then: { fault in
      if let fault { reply(.failure(fault)) } else { next() }
    }
  }

  /// Tells the engines of the complete copy, so that they serve it from the moment at which the map moves the tenant.
  private func open(
    _ step: ClusterRelocateRequest, _ work: Assignment, _ answer: ClusterFillResponse,
    _ reply: @escaping Reply
  ) {
    read(for: step, work) { store throws(Fault) -> ([Row], UInt64, UInt64) in
      var accounts: [Row] = []
      for range in SlotRows.accounts(work.slot) {
        accounts += try store.rows(in: range, limitBytes: .max)
      }
      let base = try SlotLossRows(store: store).loss(of: work.slot)?.base ?? 0
      return (accounts, try store.slotHead(work.slot), base)
    } then: { [self] result in
      guard case .success(let (accounts, head, base)) = result else {
        return reply(.failure(result.fault!))
      }
      tokenHost.receiveCopy(accounts, in: work.slot)
      host.gate.receiveCopy(in: work.slot, next: head + 1, base: base) { [loop] fault in
        loop.post { reply(fault.map { .failure($0) } ?? .success(answer)) }
      }
    }
  }
}
