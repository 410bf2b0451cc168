internal import AdminMessages
internal import Checks
internal import Json
internal import Settings

/// How the ring looks in every command.
enum RingView {
  static let nodeColumns: [Column] = [
    .left("NODE"), .left("STATE"), .right("WEIGHT"), .right("SLOTS"), .right("REPLICAS"),
    .left("ZONE"), .left("REGION"), .wide("ID"),
  ]

  /// Whole copies of a node's slots on other nodes, and how many there are to be.
  private static func replicaText(_ n: AdminRingNode) -> String {
    if n.copiesWanted == 0 { return "-" }
    return n.copiesWhole == n.copiesWanted
      ? "\(n.copiesWhole)" : "\(n.copiesWhole) of \(n.copiesWanted)"
  }

  static func row(_ n: AdminRingNode) -> ViewRow {
    ViewRow(
      cells: [
        n.name, n.state, "\(n.weight)", "\(n.owned)", replicaText(n), Shown.orDash(n.zone),
        Shown.orDash(n.region), n.nodeID,
      ], json: json(n, plan: false), name: n.name)
  }

  static let planColumns: [Column] = [
    .left("NODE"), .left("STATE"), .right("WEIGHT"), .right("SLOTS"), .right("AFTER"),
    .right("CHANGE"), .left("ZONE"), .wide("REGION"),
    .wide("ID"),
  ]

  static func planRow(_ n: AdminRingNode) -> ViewRow {
    let change = Int(n.ownedAfter) - Int(n.owned)
    return ViewRow(
      cells: [
        n.name, n.state, "\(n.weight)", "\(n.owned)", "\(n.ownedAfter)",
        change > 0 ? "+\(change)" : "\(change)",
        Shown.orDash(n.zone), Shown.orDash(n.region), n.nodeID,
      ], json: json(n, plan: true), name: n.name)
  }

  static func json(_ n: AdminRingNode, plan: Bool) -> JsonValue {
    var members = [
      JsonMember("node_id", .string(n.nodeID)), JsonMember("name", .string(n.name)),
      JsonMember("state", .string(n.state)), JsonMember("weight", .unsigned(UInt64(n.weight))),
      JsonMember("zone", .string(n.zone)), JsonMember("region", .string(n.region)),
      JsonMember("slots", .unsigned(UInt64(n.owned))),
      JsonMember("copies", .unsigned(UInt64(n.copies))),
    ]
    if !plan {
      members.append(JsonMember("copies_wanted", .unsigned(UInt64(n.copiesWanted))))
      members.append(JsonMember("copies_whole", .unsigned(UInt64(n.copiesWhole))))
      members.append(JsonMember("copies_behind_bytes", .unsigned(n.copiesBehindBytes)))
    }
    if plan {
      members.append(JsonMember("slots_after", .unsigned(UInt64(n.ownedAfter))))
      members.append(JsonMember("copies_after", .unsigned(UInt64(n.copiesAfter))))
    }
    return .object(members)
  }

  static func members(_ region: AdminRingRegion) -> [JsonMember] {
    [
      JsonMember("name", .string(region.name)), JsonMember("nodes", .strings(region.nodes)),
      JsonMember("slots_without_quorum", .unsigned(UInt64(region.slotsWithoutQuorum))),
      JsonMember("bound_tenants", .strings(region.tenants)),
      JsonMember("has_lanes", .bool(region.hasLanes)),
      JsonMember("pool_slots", .array(region.poolSlots.map { .unsigned(UInt64($0)) })),
      JsonMember("displaced_by", .strings(region.displacedBy)),
    ]
  }

  /// Returns words such as `3 replicas in ap, eu, us`.
  static func text(_ intent: AdminRingIntent) -> String {
    (intent.replicas == 1 ? "1 replica" : "\(intent.replicas) replicas")
      + (intent.regions.isEmpty ? "" : " in \(Shown.list(intent.regions))")
  }

  static func json(_ intent: AdminRingIntent) -> JsonValue {
    .object([
      JsonMember("replicas", .unsigned(UInt64(intent.replicas))),
      JsonMember("regions", .strings(intent.regions)),
    ])
  }

  /// A plan as fields: what applying it does.
  static func fields(_ p: AdminRingPlan) -> [Field] {
    var fields = [
      Field("Version", "\(p.version)"), Field("Staged", p.staged ? "yes" : "no"),
      Field("Slots to move", "\(p.moves)"),
    ]
    if p.bytes > 0 { fields.append(Field("To copy", "\(p.bytes) bytes")) }
    if p.needsRegionPlan { fields.append(Field("New replicas", "\(p.newCopies)")) }
    if p.continued > 0 { fields.append(Field("On their way", "\(p.continued)")) }
    if p.cancelled > 0 { fields.append(Field("Moves given up", "\(p.cancelled)")) }
    if p.founded > 0 { fields.append(Field("First owners", "\(p.founded)")) }
    if p.inherited > 0 { fields.append(Field("From replicas", "\(p.inherited) slots")) }
    if p.clean > 0 { fields.append(Field("Without loss", "\(p.clean) slots")) }
    if p.abandoned > 0 { fields.append(Field("Slots lost", "\(p.abandoned)")) }
    fields.append(
      Field(
        "Nodes",
        Shown.list(
          p.nodes.map { n in
            n.owned == n.ownedAfter
              ? "\(n.name) \(n.owned)" : "\(n.name) \(n.owned) to \(n.ownedAfter)"
          })))
    if !p.bindings.isEmpty { fields.append(Field("Bound tenants", RegionView.summary(p.bindings))) }
    return fields
  }

  /// `list` tells where the metadata is.
  static func json(_ p: AdminRingPlan, list: AdminListNodesResponse? = nil) -> JsonValue {
    let regions = p.regions.map { region in
      let stops = list.map { JsonValue.bool(RegionLoss(region, members: $0).stopsMetadata) }
      return JsonValue.object(members(region) + [JsonMember("stops_metadata", stops ?? .null)])
    }
    return .object([
      JsonMember("version", .unsigned(p.version)), JsonMember("staged", .bool(p.staged)),
      JsonMember("applied", .bool(p.applied)), JsonMember("empty", .bool(p.empty)),
      JsonMember("replicas", .unsigned(UInt64(p.replicas))),
      JsonMember("moves", .unsigned(UInt64(p.moves))),
      JsonMember("bytes_to_copy", .unsigned(p.bytes)),
      JsonMember("continued", .unsigned(UInt64(p.continued))),
      JsonMember("cancelled", .unsigned(UInt64(p.cancelled))),
      JsonMember("founded", .unsigned(UInt64(p.founded))),
      JsonMember("abandoned", .unsigned(UInt64(p.abandoned))),
      JsonMember("inherited", .unsigned(UInt64(p.inherited))),
      JsonMember("clean", .unsigned(UInt64(p.clean))),
      JsonMember("new_copies", .unsigned(UInt64(p.newCopies))),
      JsonMember("bindings", .array(p.bindings.map { RegionView.json($0) })),
      JsonMember("regions", .array(regions)),
      JsonMember("needs_region_plan", .bool(p.needsRegionPlan && !p.applied)),
      JsonMember("notes", .strings(p.notes)),
      JsonMember("nodes", .array(p.nodes.map { json($0, plan: true) })),
      JsonMember(
        "move_list",
        .array(
          p.moveList.map { m in
            .object([
              JsonMember("slot", .unsigned(UInt64(m.slot))), JsonMember("from", .string(m.from)),
              JsonMember("to", .string(m.to)),
            ])
          })),
    ])
  }

  /// Shows the result of every command that changes something.
  static func show(_ call: Call, _ p: AdminRingPlan) {
    var notes = p.notes.map { Note($0, .bad) }
    // The change may have been applied, so a failure here must not fail the command.
    let list = p.regions.isEmpty ? nil : try? NodeView.list(call)
    let losses = p.regions.map {
      Field("Loss of \($0.name)", "would stop \(RegionLoss($0, members: list).stopped)")
    }
    if p.regions.count == 2 { notes.append(Note(RegionLoss.twoRegions)) }
    if p.needsRegionPlan { notes.append(Note("This plan lays the ring out by regions.")) }
    if p.applied {
      notes.append(Note("Applied: version \(p.version).", .good))
      notes.append(Note("Next: posthouse ring show"))
    } else if p.staged || p.needsRegionPlan {
      notes.append(Note("Next: posthouse ring apply --version \(p.version)"))
    } else {
      notes.append(Note("Nothing is staged."))
    }
    call.renderer.show(
      .record(fields(p) + losses, json(p, list: list), name: "\(p.version)", notes: notes))
    IntentGuard(call).warn(of: p)
  }
}
