import Base

@testable import Replication
@testable import Ring

extension RingMap {
  /// A map in which the first slots have this owner and these followers, in epoch 1.
  static func simple(owner: NodeID, followers: [NodeID], slots: Int = 4, nodes: [NodeID] = [])
    -> RingMap
  {
    var map = RingMap(slotBits: Limits.ringSlotBits.lowerBound, replicas: followers.count + 1)
    map.nodes = Set([owner] + followers + nodes).sorted().map {
      RingNode(id: $0, name: "n\($0.value)", state: .serving)
    }
    map.version = 1
    map.revision = 1
    for slot in 0..<slots {
      map.set(Placement(owner: owner, followers: followers), of: slot)
      map.epochs[slot] = 1
    }
    return map
  }
}

extension ReplicaFollower {
  /// Hosts one request whose write succeeds at once. `apply` stands for the disk. nil: the request is refused.
  mutating func serve(
    _ request: ReplicaRequest, from owner: NodeID, in view: View,
    apply: (ReplicaWrite.Job, inout ReplicaWrite.Outcome) -> Void
  ) -> ReplicaAnswer? {
    switch admit(request, from: owner) {
    case .answered(let answer): return answer
    case .wait, .outOfOrder: return nil
    case .accepted:
      let write = plan(request, from: owner, in: view)
      var outcome = ReplicaWrite.Outcome()
      for job in write.jobs { apply(job, &outcome) }
      let answer = finish(write, outcome) { _, _ in }
      receiveWritten(write, outcome, answer: answer)
      return answer
    }
  }

  /// Another process on the same disk. `edit` changes the records as the disk has them.
  func restarted(run: UInt64, edit: (inout Replica) -> Void = { _ in }) -> ReplicaFollower {
    var next = ReplicaFollower(own: own, run: run)
    for (slot, old) in replicas {
      var replica = Replica(
        owner: old.owner, epoch: old.epoch, state: old.state, incarnation: old.incarnation,
        position: old.position,
        standing: old.standing)
      edit(&replica)
      next.set(replica, of: slot)
    }
    return next
  }
}

extension ParcelStore {
  /// Whether every parcel that the request names is here. Traps if one differs from the rows for which it stands.
  func hasAll(of request: ReplicaRequest) -> Bool {
    request.parcels.allSatisfy { at, parcels in
      parcels.allSatisfy { one in
        var rows: [UInt8] = []
        guard
          (try? append(one.parcel, count: one.range.count, of: request.header.run, to: &rows))
            != nil
        else { return false }
        precondition(
          rows[...] == request.steps[at].rows[one.range], "parcel \(one.parcel) has other bytes")
        return true
      }
    }
  }
}
