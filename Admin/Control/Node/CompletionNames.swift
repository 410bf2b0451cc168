internal import AdminMessages
internal import Base
internal import Settings

/// Fetches the candidates of a plan, from the node that the unfinished command line addresses.
struct CompletionNames {
  /// Most names fetched for one Tab: one page of the admin API.
  static let limit: UInt32 = 1000
  /// Longest time a node may block the prompt; after that no names are offered.
  static let timeout = Interval.seconds(2)

  var plan: CompletionPlan
  var environment: [String: String]
  var client: ClientCommands?

  func candidates() throws(Fault) -> [CompletionCandidate] {
    let names: [String]
    switch plan.source {
    case .fixed(let candidates): return candidates
    case .files, .directories: return []
    case .contexts: names = try ContextFile.load(environment).entries.keys.sorted()
    case .nodes: names = try nodes().map(\.name)
    case .regions: names = Set(try nodes().map(\.region)).subtracting([""]).sorted()
    case .tenants: names = try tenants()
    case .channels: names = try channels()
    case .skills: names = client?.skills(plan.prefix, plan.given, environment, Self.timeout) ?? []
    }
    return names.map { CompletionCandidate(word: $0) }
  }

  private func nodes() throws(Fault) -> [AdminClusterNode] {
    let link = try link()
    defer { link.close() }
    let list: AdminListNodesResponse = try link.call(
      AdminService.listNodes, AdminListNodesRequest(), timeout: Self.timeout)
    return list.nodes.filter { !$0.forgotten }
  }

  private func tenants() throws(Fault) -> [String] {
    let link = try link()
    defer { link.close() }
    // The call has no prefix filter, so the page starts just below the prefix. Tenant names are ASCII.
    var after = Array(plan.prefix.utf8)
    if let last = after.popLast() { after += [last &- 1, UInt8(ascii: "~")] }
    let page: AdminListTenantsResponse = try link.call(
      AdminService.listTenants,
      AdminListTenantsRequest(
        after: String(decoding: after, as: UTF8.self), limit: Self.limit, partial: true),
      timeout: Self.timeout)
    return offered(page.tenants.map { TenantView.row($0).name }, next: page.next)
  }

  private func channels() throws(Fault) -> [String] {
    let link = try link()
    defer { link.close() }
    let page: AdminListChannelsResponse = try link.call(
      AdminService.listChannels, AdminListChannelsRequest(prefix: plan.prefix, limit: Self.limit),
      timeout: Self.timeout)
    return offered(page.channels.map(\.name), next: page.next)
  }

  /// Adds the typed prefix to a truncated list. Otherwise the shell would insert a prefix that only this page shares.
  private func offered(_ names: [String], next: String) -> [String] {
    !next.isEmpty && next.hasPrefix(plan.prefix) ? [plan.prefix] + names : names
  }

  private func link() throws(Fault) -> any AdminLink {
    var arguments = StatusShow.form.path
    for option in ControlProgram.syntax.options {
      guard var value = plan.given[option.name] else { continue }
      if value.hasPrefix("~/"), let home = environment["HOME"] { value = home + value.dropFirst() }
      arguments.append(option.placeholder == nil ? option.name : "\(option.name)=\(value)")
    }
    guard case .run(let parsed) = try ControlProgram.syntax.parse(arguments) else {
      throw Fault(.usage)
    }
    // Opening a stopped node's database would lock it and might migrate its format.
    var openers = LinkOpeners.standard
    openers.offline = { _ throws(Fault) in throw Fault(.unreachable) }
    return try NodeFinder(environment: environment, openers: openers)
      .link(try NodeTarget.find(parsed, environment))
  }
}
