import Accounts
import AdminMessages
import ControlPlane
import Digest
import Engine
import NodeCore
import Token

// Operators' calls about tenants' limits.
extension AdminCalls {
  func setLimits(
    _ request: AdminSetLimitsRequest, _ home: EventLoop,
    _ reply: @escaping @Sendable (Result<AdminTenantLimits, Fault>) -> Void
  ) {
    var change = LimitsChange()
    change.storedBytes = request.storedBytes
    change.callsPerSecond = request.callsPerSecond
    change.ageSeconds = request.retentionAgeSeconds
    change.bytes = request.retentionBytes
    change.messages = request.retentionMessages
    change.resumesRetention = request.resumeRetention
    if !request.channel.isEmpty {
      guard
        let (_, name, family) = ChannelInventory.identity(request.channel, by: node.regions.value)
      else { return reply(.failure(Fault(.badChannelName))) }
      guard ChannelRef.orgHash(of: name, family) == componentHash(request.tenant) else {
        let why = "\(request.channel) is not a channel of tenant \(request.tenant)"
        return reply(.failure(Fault(.badRequest, why)))
      }
      change.channel = name
    }
    ask(.changeLimits(org: request.tenant, change), home) { result in
      switch result {
      case .success(.limits(let limits)): reply(.success(AdminTenantLimits(limits)))
      case .success: reply(.failure(Fault(.internal, "an answer of the wrong shape")))
      case .failure(let fault): reply(.failure(fault))
      }
    }
  }

  /// A tenant with all its limits, as its own node has them now. On loop 0, and so is `done`.
  func describe(_ view: TenantView, _ done: @escaping @Sendable (AdminTenant) -> Void) {
    ask(.limits(org: view.org), node.loops[0]) { [self] result in
      var out = tenant(view)
      if case .success(.limits(let limits)) = result { out.limits = AdminTenantLimits(limits) }
      done(out)
    }
  }

  /// Adds what this node knows of a tenant's limits and stored bytes. On loop 0.
  func addLimits(to tenant: inout AdminTenant) {
    guard let keeper = node.tokenHost.limitKeeper else { return }
    var limits = keeper.limits(tenant.tenant)
    limits.channels = [:]
    tenant.limits = AdminTenantLimits(limits)
    tenant.storedBytes = keeper.stored(tenant.tenant)
  }
}

extension AdminTenantLimits {
  fileprivate init(_ limits: TenantLimits) {
    var rules = limits.channels
    if limits.retention != RetentionRule() { rules[""] = limits.retention }
    self.init(
      storedBytes: limits.storedBytes, callsPerSecond: limits.callsPerSecond,
      retention: rules.sorted { $0.key < $1.key }.map { name, rule in
        AdminRetentionRule(
          channel: name.text, ageSeconds: rule.ageSeconds, bytes: rule.bytes,
          messages: rule.messages)
      }, retentionPaused: limits.isRetentionPaused)
  }
}
