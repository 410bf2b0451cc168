internal import Base
internal import Digest
internal import Trust
internal import TrustMessages

/// A record whose changes the audit log shows.
protocol Audited {
  /// The settings by their names in the audit log. Secrets and their digests are never among them.
  var auditFacts: [String: String] { get }
}

extension Caller {
  /// `old` is nil for a record that is created, and `new` for one that is removed.
  func audit<Record: Audited>(
    _ action: String, _ subject: String, from old: Record?, to new: Record?
  )
    -> TokenEffect
  {
    audit(action, subject, AuditValue.changes(from: old?.auditFacts, to: new?.auditFacts))
  }

  /// Records that a key of `tenant` is created or revoked.
  func audit(
    _ action: String, _ id: String, of tenant: String, from old: KeyRecord?, to new: KeyRecord?
  )
    -> TokenEffect
  {
    let changes: [AuditValue] = AuditValue.changes(from: old?.auditFacts, to: new?.auditFacts)
    return audit(action, id, [.text("tenant", tenant)] + changes)
  }
}

/// Returns nil for an empty list.
private func words(_ list: [String]?) -> String? {
  list?.isEmpty == false ? list?.joined(separator: " ") : nil
}

private func digests(_ list: [[UInt8]]) -> String? { words(list.map { Text.hex(sha256($0)) }) }

extension TenantRecord: Audited {
  var auditFacts: [String: String] {
    [
      "state": state.name, "messages_per_day": "\(quota.messagesPerDay)",
      "bytes_per_day": "\(quota.bytesPerDay)", "tokens_per_day": "\(quota.tokensPerDay)",
    ]
  }
}

extension TenantLimits {
  /// The tenant's limits with the retention of one channel, or with the tenant's own if the name is empty.
  func auditFacts(channel: String) -> [String: String] {
    let rule: RetentionRule =
      channel.isEmpty ? retention : channels[ExactText(channel)] ?? RetentionRule()
    return [
      "stored_bytes": "\(storedBytes)", "calls_per_second": "\(callsPerSecond)",
      "retention_age_seconds": "\(rule.ageSeconds)", "retention_bytes": "\(rule.bytes)",
      "retention_messages": "\(rule.messages)", "retention_paused": "\(isRetentionPaused)",
    ]
  }
}

extension KeyRecord: Audited {
  var auditFacts: [String: String] {
    var facts: [String: String] = rule?.auditFacts ?? export?.auditFacts ?? [:]
    facts["expires_unix"] = expires.map { "\($0.unixSeconds)" }
    guard isApiKey else { return facts }
    facts["label"] = label
    facts["scopes"] = scopes.claim
    facts["agent"] = binding?.agent
    facts["publish"] = words(binding?.publish.map(\.description))
    facts["read"] = words(binding?.read.map(\.description))
    facts["skills"] = skills?.claim
    return facts
  }
}

extension AgentDetails: Audited {
  /// An endpoint and the metadata are a tenant's free text, which may hold a secret.
  var auditFacts: [String: String] {
    [
      "display_name": name, "capabilities": words(capabilities) ?? "", "public": "\(isPublic)",
      "endpoint_bytes": "\(endpoint.utf8.count)", "metadata_bytes": "\(metadata.utf8.count)",
    ]
  }
}

extension InviteRecord: Audited {
  var auditFacts: [String: String] {
    [
      "max_uses": "\(maxUses)", "expires_unix": "\(expires.unixSeconds)",
      "federation": "\(federation != nil)",
    ]
  }
}

extension TrustRule: Audited {
  var auditFacts: [String: String] {
    var facts: [String: String] = ["audience": audience, "agent": agent]
    facts["scopes"] = words(scopes)
    facts["publish"] = words(publish)
    facts["read"] = words(read)
    for (name, value) in claims { facts["claims.\(name)"] = value }
    return facts
  }
}

extension TrustIssuer: Audited {
  var auditFacts: [String: String] {
    var facts: [String: String] = ["fixed_keys": "\(hasFixedKeys)"]
    // A URL's query may hold a token.
    facts["jwks_url"] = jwksUrl.isEmpty ? nil : String(jwksUrl.prefix { $0 != "?" })
    facts["ca_sha256"] = digests(authorities)
    facts["key_ids"] = words(keys.map(\.id))
    facts["key_sha256"] = digests(keys.map(\.key))
    return facts
  }
}

extension TrustExport: Audited {
  var auditFacts: [String: String] {
    var facts: [String: String] = ["callers": words(callers) ?? "*", "description": description]
    for (name, value) in tags { facts["tags.\(name)"] = value }
    return facts
  }
}

extension TrustCard: Audited {
  var auditFacts: [String: String] {
    var facts: [String: String] = ["name": name]
    facts["urls"] = words(urls)
    facts["ca_sha256"] = digests(authorities)
    facts["key_sha256"] = digests(keys)
    return facts
  }
}
