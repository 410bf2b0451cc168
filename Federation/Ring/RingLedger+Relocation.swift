internal import Base

// The phases of a `Relocation`. Each step names the revision at which its phase began, so a late step changes nothing.
extension RingLedger {
  /// An operator who holds back private slots holds back the first substitutes too, and can still return to version 0.4.
  var allowsSubstitutes: Bool {
    lowestVersion >= .substitutes && (allowsPrivateSlots || current.regions.hasSubstitutes)
  }

  /// Whether a binding of an earlier version keeps hash slots in its region, and every node is able to do without them.
  public var canRelocateBindings: Bool {
    allowsSubstitutes && current.regions.bindings.contains(where: \.lacksSubstitutes)
  }

  /// Begins the relocation of those bindings. An operator's staged change stays staged.
  public mutating func relocateBindings() throws(RingError) {
    guard canRelocateBindings else { return }
    try applyBesideStaged { ledger in
      for binding in ledger.current.regions.bindings {
        ledger.addSubstitutes(for: binding.org, pinsHashSlots: true)
      }
    }
  }

  /// Ends the phase that began at `since`, whose work is complete in every hash slot of the tenant.
  ///
  /// `epochs` has the ownership epoch in which each substitute has taken its copy. A later owner may have begun another copy, so
  /// the freeze is then taken back.
  public mutating func finishPhase(of org: String, since: UInt64, epochs: [UInt16: UInt64])
    throws(RingError)
  {
    guard let relocation = current.regions[org]?.relocation, relocation.since == since else {
      return
    }
    switch relocation.phase {
    case .copying: enter(.frozen, for: org)
    case .frozen:
      let isCurrent = relocation.substitutes.values.allSatisfy {
        epochs[$0] == current.epoch(of: $0)
      }
      enter(isCurrent ? .erasing : .copying, for: org)
    case .erasing where relocation.pinsHashSlots:
      try applyBesideStaged { $0.enter(.done, for: org) }
    case .erasing: enter(.done, for: org)
    case .done: break
    }
  }

  /// Takes back the freeze that began at `since`: the tenant is served from its hash slots again.
  public mutating func thaw(_ org: String, since: UInt64) {
    let relocation = current.regions[org]?.relocation
    if relocation?.phase == .frozen, relocation?.since == since { enter(.copying, for: org) }
  }

  /// Gives each hash slot of a bound tenant a new private slot, unless it has one or a node is too old for that.
  mutating func addSubstitutes(for org: String, pinsHashSlots: Bool) {
    guard allowsSubstitutes, var binding = current.regions[org], binding.lacksSubstitutes else {
      return
    }
    let hashed = binding.channels.slots.filter { !SlotSpace.isPrivate($0) }
    binding.relocation = Relocation(
      substitutes: Dictionary(uniqueKeysWithValues: zip(hashed, current.nextSlot...)),
      phase: .copying, since: current.revision + 1, pinsHashSlots: pinsHashSlots)
    set(binding, for: org)
  }

  private mutating func enter(_ phase: Relocation.Phase, for org: String) {
    var binding = current.regions[org]
    binding?.relocation?.phase = phase
    binding?.relocation?.since = current.revision + 1
    if phase == .done { binding?.relocation?.pinsHashSlots = false }
    set(binding, for: org)
  }

  /// Changes the bindings, and applies a plan of the present nodes.
  private mutating func applyBesideStaged(_ change: (inout RingLedger) -> Void) throws(RingError) {
    var next = self
    change(&next)
    next.stageCurrentNodes()
    try next.apply(version: current.version)
    receive(next.current)
  }
}
