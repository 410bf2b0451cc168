internal import Base

// Fields that views have gained since the first release. They follow the whole reply, view by view in its order, and only for
// a node that says it reads them: every other node still gets the released form.

/// A view with such fields.
private protocol Detailed {
  var hasDetails: Bool { get }
  func writeDetails(_ w: inout ByteWriter)
  mutating func readDetails(_ r: inout ByteReader) throws(ReadError)
}

extension TokenReply {
  private var views: [any Detailed] {
    switch self {
    case .grant(let grant): [grant]
    case .grants(let grants): grants
    case .pending(let list), .pendingBatch(let list, _): list
    case .key(let key), .keyCreated(let key, _), .account(_, let key?): [key]
    case .keys(let keys): keys
    default: []
    }
  }

  var hasDetails: Bool { views.contains { $0.hasDetails } }

  func writeDetails(_ w: inout ByteWriter) { for view in views { view.writeDetails(&w) } }

  func withDetails(_ r: inout ByteReader) throws(ReadError) -> TokenReply {
    switch self {
    case .grant(let grant): .grant(try r.details(grant))
    case .grants(let grants): .grants(try r.details(grants))
    case .pending(let list): .pending(try r.details(list))
    case .pendingBatch(let list, let more): .pendingBatch(try r.details(list), available: more)
    case .key(let key): .key(try r.details(key))
    case .keyCreated(let key, let text): .keyCreated(try r.details(key), apiKey: text)
    case .account(let tenant, let key?): .account(tenant, try r.details(key))
    case .keys(let keys): .keys(try r.details(keys))
    default: throw .malformed
    }
  }
}

extension ByteReader {
  fileprivate mutating func details<View: Detailed>(_ view: View) throws(ReadError) -> View {
    var view = view
    try view.readDetails(&self)
    return view
  }

  fileprivate mutating func details<View: Detailed>(_ views: [View]) throws(ReadError) -> [View] {
    var views = views
    for index in views.indices { try views[index].readDetails(&self) }
    return views
  }
}

extension GrantView: Detailed {
  fileprivate var hasDetails: Bool { !isTenantWide || !agents.isEmpty }

  fileprivate func writeDetails(_ w: inout ByteWriter) {
    w.put(isTenantWide, agents, admins)
  }

  fileprivate mutating func readDetails(_ r: inout ByteReader) throws(ReadError) {
    (isTenantWide, agents, admins) = try (r.get(), r.get(), r.get())
  }
}

extension PendingView: Detailed {
  fileprivate var hasDetails: Bool { org != nil || invite != nil }

  fileprivate func writeDetails(_ w: inout ByteWriter) { w.put(org, invite) }

  fileprivate mutating func readDetails(_ r: inout ByteReader) throws(ReadError) {
    (org, invite) = try (r.get(), r.get())
  }
}

extension KeyView: Detailed {
  fileprivate var hasDetails: Bool { binding != nil }

  fileprivate func writeDetails(_ w: inout ByteWriter) { w.put(binding) }

  fileprivate mutating func readDetails(_ r: inout ByteReader) throws(ReadError) {
    binding = try r.get()
  }
}
