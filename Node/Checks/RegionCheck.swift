internal import AdminMessages

extension Check {
  /// Regions that do not answer, what the loss of each region would stop, and whether bound tenants are in theirs.
  static let regions = Check(name: "regions") { health in
    let bindings = health.ring.bindings
    let losses = health.regionLosses
    var problems = bindings.compactMap(problem)
    if let outage = RegionOutage(health) { return [outage.finding(losses)] + problems }
    problems += intentProblems(health.ring.shortfall) + layoutProblems(losses, health)
    var facts = describe(losses)
    if problems.isEmpty, !bindings.isEmpty {
      facts.append(
        bindings.count == 1 ? "1 binding is satisfied" : "\(bindings.count) bindings are satisfied")
    }
    if facts.isEmpty { return problems }
    // A line with problems shows no finding that is ok.
    let grade: Finding.Grade = problems.isEmpty ? .ok : .warning
    return problems + [Finding(check: "regions", grade: grade, text: facts.joined(separator: "; "))]
  }

  /// Regions whose loss has the same effect share a sentence.
  private static func describe(_ losses: [RegionLoss]) -> [String] {
    let sentences = Dictionary(grouping: losses, by: \.stopped).map { stopped, alike in
      "the loss of \(alike.map(\.region.name).joined(separator: " or ")) would stop \(stopped)"
    }
    return sentences.sorted() + (losses.count == 2 ? [RegionLoss.twoRegions] : [])
  }

  private static func intentProblems(_ shortfall: Shortfall) -> [Finding] {
    var found: [Finding] = []
    if !shortfall.nodesWithoutRegion.isEmpty {
      let names: String = Readable.list(shortfall.nodesWithoutRegion)
      found.append(
        Finding(
          check: "regions", grade: .warning,
          text: "no region is set on \(names), so the loss of one region may stop any tenant",
          advice: "set cluster.region on \(names), and restart one node at a time"))
    }
    if let text = shortfall.regionText {
      let advice: String = shortfall.advice(in: shortfall.emptyRegions)
      found.append(Finding(check: "regions", grade: .warning, text: text, advice: advice))
    }
    return found
  }

  private static func layoutProblems(_ losses: [RegionLoss], _ health: Health) -> [Finding] {
    var found: [Finding] = []
    func warn(_ text: String, _ advice: String) {
      found.append(Finding(check: "regions", grade: .warning, text: text, advice: advice))
    }
    let ring = health.ring
    if ring.needsRegionPlan {
      warn(
        "the ring is not laid out by regions yet",
        "posthouse ring plan, then posthouse ring apply --version \(ring.version)")
    }
    for region in ring.regions where !region.displacedBy.isEmpty {
      let tenants = Readable.list(region.displacedBy)
      warn(
        "some skills have no lane in \(region.name), as slots of its pool are bound elsewhere for \(tenants)",
        "their calls use the main queue; only unbinding \(tenants) frees the slots")
    }
    for loss in losses {
      guard let names = loss.namesAtRisk else { continue }
      warn(
        "these names have replicas only in \(loss.region.name): \(names)",
        "upgrade every node to \(loss.hasSharedPool ? "0.4" : "0.5") or later, with cluster.private_slots on: "
          + "the names then get replicas elsewhere")
    }
    guard ring.regions.count(where: \.hasLanes) >= 3 else { return found }
    let isStable = !ring.needsRegionPlan && ring.moving == 0
    if isStable, ring.replicas >= 3, ring.regions.contains(where: { $0.slotsWithoutQuorum > 0 }) {
      warn(
        "one region holds half or more of a slot's \(ring.replicas) replicas",
        ring.replicas == 4 ? "use 3 or 5 replicas" : "add nodes to the smaller regions")
    }
    if health.members?.metadata?.store == "etcd", let loss = losses.first(where: \.stopsMetadata) {
      warn(
        "etcd has no quorum without \(loss.region.name)",
        "if this lasts, see that a node of every region has etcd: posthouse metadata show")
    }
    return found
  }

  private static func problem(_ binding: AdminRegionBinding) -> Finding? {
    let tenant = binding.tenant
    let region = binding.region
    switch binding.state {
    case "broken":
      return Finding(
        check: "regions", grade: .bad, text: binding.trouble,
        advice:
          "give region \(region) a node that accepts slots, or: posthouse tenant region \(tenant) --unbind"
      )
    case "kept":
      if binding.trouble.isEmpty { return nil }
      return Finding(
        check: "regions", grade: .warning, text: binding.trouble, advice: "add nodes in \(region)")
    default:
      return Finding(
        check: "regions", grade: .warning, text: "\(tenant) is on its way to \(region)",
        advice: "posthouse tenant region \(tenant)")
    }
  }
}
