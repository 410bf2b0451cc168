import AgentBase
import Base
import CallCrypto
import ChannelMessages
import MLSCrypto

/// The run that a lease belongs to, from which its children get their keys and their user.
struct LeaseOrigin {
  let id: [UInt8]
  /// The request's digest; 0: the call has no idempotency key.
  let digest: UInt64
  /// The call's life, as the lease states it; 0: the queue has no last turns.
  let life: UInt64
  let isLastTurn: Bool
  let caller: Caller
  let callID: String

  /// `saved`: the call's state. Throws if the relay states another digest than the caller has sealed.
  init(_ grant: borrowing QueueResponse, _ request: RequestOpener.Request, saved: SavedState)
    throws(CryptoFault)
  {
    let sealed: UInt64 = request.head.digest
    let isSealed: Bool = sealed != 0 || request.head.hasNoKey
    guard !isSealed || grant.digest == 0 || sealed == grant.digest else { throw .notAuthentic }
    id = grant.id
    digest = saved.children.isEmpty ? isSealed ? sealed : grant.digest : saved.digest
    life = grant.life
    isLastTurn = !grant.lastTurn.isEmpty
    caller = request.caller
    callID = CallID.text(grant.id, laterDigest: grant.isLaterRequest ? grant.digest : 0)
  }

  /// Whether the call has ended since it saved this state.
  func isRetried(since saved: SavedState) -> Bool {
    saved.life != 0 && life != 0 && saved.life != life
  }

  /// Returns the record of a new child of a call of `skill`. `submitter`: as in `SavedChild`.
  func child(_ order: ChildOrder, of skill: QueueName, submitter: UInt64) throws(AgentError)
    -> SavedChild
  {
    try require(!isLastTurn, "a last turn has no children: use the agent's own calls")
    let target: SkillAddress = try SkillAddress(checking: order.skill)
    // Another tenant's claim would otherwise pass for the claim of this tenant's own agent.
    let isAtHome: Bool =
      caller.tenant == skill.tenant && target.queue.tenant == skill.tenant && target.cluster == nil
    var child: SavedChild = SavedChild(skill: order.skill)
    child.user = order.user ?? (isAtHome ? caller.user : nil) ?? ""
    try require(child.user.isEmpty || UserName.isValid(child.user), UserName.rule)
    child.submitter = submitter
    child.stage = order.isStored ? .stored : .unspecified
    switch order.name {
    case .key(let key):
      try require((1...128).contains(key.utf8.count), "a child's own key has 1 to 128 bytes")
      child.key = key
    case .derived(let name):
      try require(!name.isEmpty, "a child's name must not be empty")
      child.key = ChildRecords.key(
        named: name, of: order.skill,
        parent: [
          skill.description, Text.hex(id), "\(digest)", caller.tenant, caller.name,
          caller.user ?? "",
        ])
      child.isPerUser = true
    }
    return child
  }
}
