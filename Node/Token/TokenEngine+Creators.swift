internal import Base

// A second group under a channel's name would cut off the members of the first. The relay cannot see groups, so it records
// which agent name created one. Unless its key is bound, the name is the caller's word: this only prevents mistakes.

extension TokenEngine {
  func claimChannel(
    _ text: String, _ creator: String, replace: Bool, _ caller: Caller, at now: Now
  ) throws(Fault) -> Decision {
    try caller.require(.channels)
    let (name, id) = try channelID(text)
    guard (1...Limits.identityBytes).contains(creator.utf8.count) else {
      throw Fault(.badRequest, "creator has 1 to \(Limits.identityBytes) bytes")
    }
    if let own = caller.principal, own.org != name.org {
      let state = try visible(text, caller).state
      let recorded = state.creator.flatMap { $0.isEmpty ? nil : $0 }
      return .answer(.claim(view(state, text, owned: false), created: false, .taken(by: recorded)))
    }
    let account = try owner(name, caller)
    let tenant = account.record.id
    var change = Change(mutations: [])
    let fresh = try registration(name, id, account, at: now)
    let state = fresh.map { ChannelState(record: $0) } ?? account.channels[id]!
    let shown = view(state, text, owned: true)
    if let fresh {
      try requireQuota(caller, at: now)
      change.mutations.append(.putChannel(tenant, fresh))
      change.effects.append(caller.audit("channel.register", fresh.name))
    } else if let claim = standingClaim(state, for: creator, replace: replace) {
      return .answer(.claim(shown, created: false, claim))
    } else {
      change.effects.append(
        caller.audit(
          "channel.claim", "\(name) for \(creator)",
          [.change("creator", old: state.creator, new: creator)]))
    }
    change.mutations.append(
      .putCreator(
        tenant, CreatorRecord(channel: id, registered: state.record.created, name: creator)))
    change.reply = .claim(shown, created: fresh != nil, .granted(to: creator))
    return .change(change)
  }

  /// The answer to a claim that leaves the record as it is; nil: the claim is to be recorded.
  private func standingClaim(
    _ state: ChannelState, for creator: String, replace: Bool
  ) -> ChannelClaim? {
    guard let recorded = state.creator else { return replace ? nil : .unrecorded }
    // By bytes, as MLS compares credentials.
    if recorded.utf8.elementsEqual(creator.utf8) { return .granted(to: creator) }
    return replace || recorded.isEmpty ? nil : .taken(by: recorded)
  }

  func releaseChannel(_ text: String, _ caller: Caller) throws(Fault) -> Decision {
    try caller.require(.channels)
    let (name, id) = try channelID(text)
    let tenant = try owner(name, caller).record.id
    let state = try visible(text, caller).state
    let reply = TokenReply.channel(view(state, text, owned: true), created: false)
    if state.creator == "" { return .answer(reply) }
    let record = CreatorRecord(channel: id, registered: state.record.created, name: "")
    return .change(
      Change(
        mutations: [.putCreator(tenant, record)], reply: reply,
        effects: [
          caller.audit(
            "channel.release", state.record.name, [.change("creator", old: state.creator, new: nil)]
          )
        ]))
  }
}
