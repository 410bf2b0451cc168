internal import AdminMessages
internal import Base
internal import Report
internal import Settings

enum TenantRegion: Command {
  static let slotsOption = CommandOption(
    "--slots", value: "N",
    "Slots for the tenant's channels, chosen once; \(Limits.regionDefaultSlots) by default. "
      + "At most 512, and 2,048 for all tenants together. An existing tenant gets at least one for each slot in which "
      + "it has data, and keeps them permanently.")

  static let form = CommandForm(
    "tenant region",
    "Show or set a tenant's region. Its keys and channels are stored there. "
      + "If --timeout runs out, the exit code is 7 and the move continues. The binding outlasts changes of the ring, "
      + "and the tenant's deletion.",
    arguments: [CommandArgument("NAME"), CommandArgument("REGION", required: false)],
    options: [
      CommandOption("--unbind", "Let the tenant's slots go to any node again."), slotsOption,
      CommandOption("--no-wait", "Do not wait until the slots are in the region."),
    ],
    examples: [
      "posthouse tenant region acme eu", "posthouse tenant region acme",
      "posthouse tenant region acme --unbind",
    ])

  static func run(_ call: Call) throws(Fault) {
    let name = call.word(0)
    let region = call.parsed.argument(1)
    let unbinds = call.parsed.has("--unbind")
    if region == "" { throw Fault(.usage, "a region has a name; to take a binding back: --unbind") }
    if unbinds, region != nil { throw Fault(.usage, "name a region or say --unbind, not both") }
    let slots = try slots(call, hasRegion: region != nil)
    if region != nil || unbinds {
      try bind(call, AdminBindTenantRequest(tenant: name, region: region ?? "", slots: slots))
    }
    let waits = region != nil && !call.parsed.has("--no-wait")
    let found = waits ? try awaitSlots(of: name, call) : try binding(of: name, call)
    if found == nil, region == nil, !unbinds {
      let _: AdminTenant = try call.link().call(
        AdminService.getTenant, AdminTenantRequest(tenant: name), timeout: try call.timeout())
    }
    call.renderer.show(RegionView.record(found ?? AdminRegionBinding(tenant: name)))
    if waits, found?.state != "kept" { throw late(name, call) }
  }

  /// Binds a tenant that is about to be made, and returns once its slots are in the region.
  static func reserve(_ request: AdminBindTenantRequest, _ call: Call) throws(Fault) {
    try bind(call, request)
    guard try awaitSlots(of: request.tenant, call)?.state == "kept" else {
      throw Fault(
        .deadlineExceeded,
        "the slots of \(request.tenant) are not in \(request.region) yet, so the tenant was not made: "
          + "repeat the command")
    }
    try awaitOwner(of: request.tenant, call)
  }

  /// Waits until the owner of the tenant's slot answers: it opens the slot a moment after the map names it.
  private static func awaitOwner(of name: String, _ call: Call) throws(Fault) {
    let timeout = try call.timeout()
    let end = Timestamp.monotonic() + timeout
    while Timestamp.monotonic() < end {
      do throws(Fault) {
        let _: AdminTenant = try call.link().call(
          AdminService.getTenant, AdminTenantRequest(tenant: name), timeout: timeout)
        return
      } catch {
        if error.code != .unavailable { return }
      }
      TopShow.wait(.milliseconds(100))
    }
  }

  /// `--slots`; 0: the default.
  static func slots(_ call: Call, hasRegion: Bool) throws(Fault) -> UInt32 {
    guard let slots = try call.number("--slots", in: 1...Limits.regionTenantSlots) else { return 0 }
    guard hasRegion else { throw Fault(.usage, "--slots goes with a region") }
    return slots
  }

  private static func bind(_ call: Call, _ request: AdminBindTenantRequest) throws(Fault) {
    let _: AdminRingPlan = try call.link().call(
      AdminService.bindTenant, request, timeout: try call.timeout())
  }

  private static func binding(of name: String, _ call: Call) throws(Fault) -> AdminRegionBinding? {
    let ring: AdminRing = try call.link().call(
      AdminService.getRing, AdminGetRingRequest(), timeout: try call.timeout())
    return ring.bindings.first { $0.tenant == name }
  }

  /// The binding once its slots have moved, or when `--timeout` is over.
  private static func awaitSlots(of name: String, _ call: Call) throws(Fault) -> AdminRegionBinding?
  {
    let end = Timestamp.monotonic() + (try call.timeout())
    while true {
      let found = try binding(of: name, call)
      // The asked node may show its own, older map while the metadata is slow.
      if ["kept", "broken"].contains(found?.state) || Timestamp.monotonic() >= end { return found }
      TopShow.wait(.milliseconds(100))
    }
  }

  private static func late(_ name: String, _ call: Call) -> Fault {
    Fault(
      .deadlineExceeded,
      "\(name) is bound, but its slots have not all arrived: \(call.again("posthouse tenant region \(name)"))"
    )
  }
}
