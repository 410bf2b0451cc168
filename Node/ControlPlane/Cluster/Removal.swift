import ClusterMessages
import DataPlane
import Membership
import NodeCore
import SlotStore

/// An operator had this node forgotten: others have its slots, and begin them empty. From the moment it knows, it serves
/// nothing, also after a restart, until the host of the metadata takes it in again. It goes on asking for that.
///
/// The node learns of it when the host refuses its `Sync`, when a member reports it as forgotten, or when members refuse its
/// packets and the host fails to answer twice in a row. A node that reaches no other cannot learn of it, and goes on serving.
final class Removal: ClusterPart, @unchecked Sendable {
  private unowned let metadata: MetadataState
  private unowned let members: MembershipHost
  private unowned let maps: MapReceiver

  init(_ local: LocalNode, metadata: MetadataState, members: MembershipHost, maps: MapReceiver) {
    self.metadata = metadata
    self.members = members
    self.maps = maps
    super.init(local)
  }

  func noteAsked() { status.removal.noteAsked() }
  func receiveUnanswered() {
    if let member = status.removal.receiveUnanswered() { withdraw(member) }
  }
  func receiveAccepted() {
    status.removal.receiveTaken()
    comeBack()
  }

  static func forgotten(_ relay: ClusterRelay) -> Fault {
    Fault(
      .forbidden,
      "node \(relay.name) was removed from the cluster: posthouse node join \(relay.name) adds it again"
    )
  }

  var forgottenText: String {
    "an operator had node \(name) forgotten: it serves nothing until posthouse node join \(name), "
      + "asked at another node, adds it again"
  }

  /// A member said so. Nobody counts to the end of all numbers: that word was made up, and nothing newer could follow it.
  func receiveForgotten() {
    guard let last = members.membership?.me.incarnation, last < Limits.memberIncarnation else {
      return
    }
    // The host of the metadata knows better than a member.
    if metadata.isHostedHere { return renewMembership() }
    withdraw("a member")
  }

  /// This node is forgotten, as `who` says.
  func withdraw(_ who: String) {
    guard !status.isForgotten, !isSealed, maps.newest.version > 0 else { return }
    status.noteForgotten()
    reportForgotten(who)
    gate.withhold(why: forgottenText)
    write(WriteSet(meta: ClusterRows.forgottenKey, value: []), "that this node was forgotten")
  }

  func reportForgotten(_ who: String) {
    node.readiness.setForgotten(forgottenText)
    node.log.error(
      "this node was forgotten: it serves nothing any more",
      ["said_by": .of(who), "do": .of("posthouse node join \(name), at another node")])
  }

  /// Taken in again: once the newest map is on disk here, this node goes by it.
  func comeBack() {
    guard status.removal.mayEnd, !maps.isPersisting, map.value.revision == maps.newest.revision,
      !isSealed
    else { return }
    status.removal.end()
    write(WriteSet(meta: ClusterRows.forgottenKey, value: nil), "that this node was admitted again")
    let map = map.value
    local.slots?.updateReplicationTargets()
    if status.phase == .proved {
      gate.restore(owning: { map.owner(of: $0) == self.own })
    }
    node.readiness.setForgotten(nil)
    node.log.info("this node was admitted again", ["slots_here": .of(map.load(of: own).owned)])
    renewMembership()
  }

  /// Members remember this node as forgotten: only a later life of it is news to them.
  private func renewMembership() {
    let last = max(local.incarnation, members.membership?.me.incarnation ?? 0)
    status.removal.incarnation = min(last + 1, Limits.memberIncarnation)
    members.keep(status.removal.incarnation)
    members.abandon()
    members.beginMembership()
  }

  private func write(_ set: WriteSet, _ what: String) {
    node.store.submit(set, synced: true) { [node] result in
      if case .failure(let fault) = result {
        node.log.error("cannot persist \(what)", ["why": .of(fault)])
      }
    }
  }
}
