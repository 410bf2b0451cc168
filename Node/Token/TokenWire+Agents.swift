internal import Base

// Requests and answers between nodes about agents and their key packages; the others are in `TokenWire.swift`. Kinds of
// requests are 33 to 42, of answers 28 to 32.

extension TokenAction {
  func writeAgent(_ w: inout ByteWriter) {
    switch self {
    case .createFederationInvite(let channel, let uses, let ttl, let tenant):
      w.append(33, channel, tenant)
      w.append(bigEndian: Int64(uses))
      w.append(bigEndian: ttl)
    case .registerAgent(let did, let change):
      w.append(34, did)
      w.append(change)
    case .listAgents(let org, let capability, let did, let limit, let offset):
      w.append(35, capability, did)
      w.append(optional: org)
      w.append(bigEndian: Int64(limit))
      w.append(bigEndian: Int64(offset))
    case .getAgent(let org, let did):
      w.append(36, did)
      w.append(optional: org)
    case .changeAgent(let did, let change):
      w.append(37, did)
      w.append(change)
    case .endAgent(let did): w.append(38, did)
    case .addKeyPackages(let did, let messages, let lastResort):
      w.append(39, did)
      w.append(varint: UInt64(messages.count))
      for message in messages { w.append(counted: message) }
      w.append(mark: lastResort != nil)
      if let lastResort { w.append(counted: lastResort) }
    case .takeKeyPackage(let org, let did, let suite):
      w.append(40, did)
      w.append(optional: org)
      w.append(bigEndian: suite ?? 0)
    case .countKeyPackages(let did): w.append(41, did)
    case .endKeyPackages(let did): w.append(42, did)
    default: preconditionFailure("an action without a number")
    }
  }

  static func agentAction(_ kind: UInt8, _ r: inout ByteReader) throws(ReadError) -> TokenAction {
    switch kind {
    case 33:
      let (channel, tenant) = (try r.word(), try r.word())
      return .createFederationInvite(
        channel: channel, maxUses: try r.whole(), ttlSeconds: try r.bigEndian(), tenant: tenant)
    case 34: return .registerAgent(did: try r.word(), try r.agentChange())
    case 35:
      let (capability, did) = (try r.word(), try r.word())
      return .listAgents(
        org: try r.optionalWord(), capability: capability, did: did, limit: try r.whole(),
        offset: try r.whole())
    case 36:
      let did = try r.word()
      return .getAgent(org: try r.optionalWord(), did: did)
    case 37: return .changeAgent(did: try r.word(), try r.agentChange())
    case 38: return .endAgent(did: try r.word())
    case 39:
      let did = try r.word()
      let messages = try r.list { (r) throws(ReadError) in try r.counted(atMost: tokenWireBytes) }
      return .addKeyPackages(
        did: did, messages, lastResort: try r.mark() ? try r.counted(atMost: tokenWireBytes) : nil)
    case 40:
      let did = try r.word()
      let (org, suite): (String?, UInt16) = (try r.optionalWord(), try r.bigEndian())
      return .takeKeyPackage(org: org, did: did, suite: suite == 0 ? nil : suite)
    case 41: return .countKeyPackages(did: try r.word())
    case 42: return .endKeyPackages(did: try r.word())
    default: throw .malformed
    }
  }
}

extension TokenReply {
  func writeAgent(_ w: inout ByteWriter) {
    switch self {
    case .agent(let agent, let created):
      w.append(UInt8(28))
      w.append(agent)
      w.append(mark: created)
    case .agents(let agents, let total):
      w.append(UInt8(29))
      w.append(varint: UInt64(agents.count))
      for agent in agents { w.append(agent) }
      w.append(bigEndian: Int64(total))
    case .keyPackagesAdded(let stored, let refused, let stock):
      w.append(UInt8(30))
      w.append(bigEndian: Int64(stored))
      w.append(varint: UInt64(refused.count))
      for one in refused {
        w.append(optional: one.index.map { Int64($0) })
        w.append(countedUTF8: one.fault.code.rawValue)
        w.append(countedUTF8: one.fault.detail)
      }
      w.append(stock)
    case .keyPackage(let package):
      w.append(31, package.did, package.org)
      w.append(bigEndian: package.suite)
      w.append(counted: package.message)
      w.append(mark: package.isLastResort)
      w.append(bigEndian: package.expires.nanoseconds)
      w.append(optional: package.stock)
    case .keyPackages(let stock):
      w.append(UInt8(32))
      w.append(stock)
    default: preconditionFailure("a reply without a number")
    }
  }

  static func agentReply(_ kind: UInt8, _ r: inout ByteReader) throws(ReadError) -> TokenReply {
    switch kind {
    case 28: return .agent(try r.agent(), created: try r.mark())
    case 29:
      let agents = try r.list { (r) throws(ReadError) in try r.agent() }
      return .agents(agents, total: try r.whole())
    case 30:
      let stored = try r.whole()
      let refused = try r.list { (r) throws(ReadError) in
        let index: Int64? = try r.optionalInteger()
        guard let code = FaultCode(rawValue: try r.word()) else { throw .malformed }
        return KeyPackageRefusal(
          index: index.map { Int(clamping: $0) }, fault: Fault(code, try r.word()))
      }
      return .keyPackagesAdded(stored, refused: refused, try r.stock())
    case 31:
      let (did, org) = (try r.word(), try r.word())
      return .keyPackage(
        KeyPackageView(
          did: did, org: org, suite: try r.bigEndian(),
          message: try r.counted(atMost: tokenWireBytes),
          isLastResort: try r.mark(), expires: try r.instant(), stock: try r.optionalStock()))
    case 32: return .keyPackages(try r.stock())
    default: throw .malformed
    }
  }
}

extension ByteWriter {
  fileprivate mutating func append(_ change: AgentChange) {
    append(optional: change.name)
    append(optional: change.endpoint)
    append(optional: change.metadata)
    append(mark: change.capabilities != nil)
    if let capabilities = change.capabilities { append(texts: capabilities) }
    append(mark: change.isPublic != nil)
    if let isPublic = change.isPublic { append(mark: isPublic) }
  }
  fileprivate mutating func append(texts: [String]) {
    append(varint: UInt64(texts.count))
    for text in texts { append(countedUTF8: text) }
  }
  fileprivate mutating func append(_ agent: AgentView) {
    for text in [
      agent.id, agent.did, agent.org, agent.details.name, agent.details.endpoint,
      agent.details.metadata,
    ] { append(countedUTF8: text) }
    append(texts: agent.details.capabilities)
    append(mark: agent.details.isPublic)
    append(mark: agent.isActive)
    append(bigEndian: agent.created.nanoseconds)
    append(bigEndian: agent.updated.nanoseconds)
    append(optional: agent.stock)
  }
  fileprivate mutating func append(_ stock: KeyPackageStock) {
    append(bigEndian: Int64(stock.available))
    append(mark: stock.hasLastResort)
  }
  fileprivate mutating func append(optional stock: KeyPackageStock?) {
    append(mark: stock != nil)
    if let stock { append(stock) }
  }
}

extension ByteReader {
  fileprivate mutating func texts() throws(ReadError) -> [String] {
    try list { (r) throws(ReadError) in try r.word() }
  }
  fileprivate mutating func agentChange() throws(ReadError) -> AgentChange {
    var change = AgentChange(
      name: try optionalWord(), endpoint: try optionalWord(), metadata: try optionalWord())
    if try mark() { change.capabilities = try texts() }
    if try mark() { change.isPublic = try mark() }
    return change
  }
  fileprivate mutating func agent() throws(ReadError) -> AgentView {
    let (id, did, org) = (try word(), try word(), try word())
    var details = AgentDetails(name: try word(), endpoint: try word(), metadata: try word())
    details.capabilities = try texts()
    details.isPublic = try mark()
    return AgentView(
      id: id, did: did, org: org, details: details, isActive: try mark(), created: try instant(),
      updated: try instant(), stock: try optionalStock())
  }
  fileprivate mutating func stock() throws(ReadError) -> KeyPackageStock {
    KeyPackageStock(available: try whole(), hasLastResort: try mark())
  }
  fileprivate mutating func optionalStock() throws(ReadError) -> KeyPackageStock? {
    try mark() ? try stock() : nil
  }
}
