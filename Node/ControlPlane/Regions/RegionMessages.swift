import AdminMessages
import NodeCore

// Bindings and their refusals, as operators are told them.

extension AdminRegionBinding {
  init(_ standing: RegionStanding) {
    self.init(
      tenant: standing.binding.org, region: standing.binding.region,
      state: standing.state.rawValue, slots: standing.binding.slots.map(UInt32.init),
      nodes: standing.nodes, trouble: standing.problem?.description ?? "")
  }
}

extension AdminRingRegion {
  init(_ exposure: RegionExposure) {
    self.init(
      name: exposure.region, nodes: exposure.nodes,
      slotsWithoutQuorum: UInt32(exposure.slotsWithoutQuorum), tenants: exposure.tenants,
      poolSlots: exposure.poolSlots.map(UInt32.init), hasLanes: exposure.hasLanes,
      displacedBy: exposure.displacedBy)
  }
}

extension Fault {
  init(_ error: RegionError, tenant: String) {
    switch error {
    case .unknownRegion(let region, let known):
      let hint =
        known.isEmpty
        ? "no node has a region: start the nodes with --region"
        : "the regions are \(known.joined(separator: ", "))"
      self.init(.notFound, "no node is in region \(region.prefix(Limits.nodeLabelBytes)); \(hint)")
    case .noTakers(let region):
      self.init(
        .conflict, "no node of region \(region) accepts slots: they drain, or have weight 0")
    case .contested(let slot, let channel, let other, let region):
      let what = channel.map { $0.isEmpty ? "channels" : "channel \($0)" } ?? "the keys"
      let cure = channel?.isEmpty == false ? "delete that channel, " : ""
      self.init(
        .conflict,
        "slot \(slot) holds \(what) of \(tenant), and is bound to \(region) for \(other): "
          + "\(cure)unbind \(other), or bind both to one region")
    case .tooManyChannels:
      self.init(
        .conflict,
        "the channels of \(tenant) lie in more than \(Limits.regionTenantSlots) slots, too many to take along: "
          + "delete channels, or make a new tenant with --region")
    case .full(let left):
      self.init(
        .conflict,
        "\(tenant) needs more than the \(left) slots that are left of \(Limits.regionSlots) for bound tenants"
      )
    case .slotsAreFinal(let count):
      self.init(
        .conflict, "\(tenant) keeps the \(count) slots of its first binding: leave --slots out")
    case .otherAttempt:
      self.init(.conflict, "another binding of \(tenant) came in between: try again")
    case .reservedName:
      self.init(.badRequest, "\(tenant) cannot be bound: names of this form stand for pools")
    case .staged:
      self.init(.conflict, "something else is staged: posthouse ring plan shows it")
    }
  }
}
