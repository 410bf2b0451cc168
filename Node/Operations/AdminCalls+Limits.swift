import Accounts
import AdminMessages
import ControlPlane
import DataPlane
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
    let org: String = request.tenant
    let others: TokenAction = .changeLimits(org: org, change)
    guard let skills = request.skills else { return limits(of: org, after: others, home, reply) }
    // The limit of skills goes first, so that an older node refuses the request before any change.
    ask(.setSkillLimit(org: org, skills), home) { [self] result in
      if let fault = result.fault { return reply(.failure(fault)) }
      limits(of: org, after: others, home, reply)
    }
  }

  /// Runs an action that answers with the tenant's limits, and adds that of its skills.
  private func limits(
    of org: String, after action: TokenAction, _ home: EventLoop,
    _ reply: @escaping @Sendable (Result<AdminTenantLimits, Fault>) -> Void
  ) {
    ask(action, home) { [self] result in
      guard case .success(.limits(let limits)) = result else {
        return reply(.failure(result.fault ?? Fault(.internal, "an answer of the wrong shape")))
      }
      ask(.skillLimit(org: org), home) { [self] result in
        var skills: UInt64 = node.plane.skillQuota.limit(of: org)
        if case .success(.skillLimit(let own)) = result {
          skills = own > 0 ? own : node.settings.quota.skills
        }
        reply(.success(AdminTenantLimits(limits, skills: skills)))
      }
    }
  }

  /// A tenant with all its limits, as its own node has them now. On loop 0, and so is `done`.
  func describe(_ view: TenantView, _ done: @escaping @Sendable (AdminTenant) -> Void) {
    limits(of: view.org, after: .limits(org: view.org), node.loops[0]) { [self] result in
      var out = tenant(view)
      if case .success(let limits) = result { out.limits = limits }
      done(out)
    }
  }

  /// Adds what this node knows of a tenant's limits, stored bytes and skills. On loop 0.
  func addLimits(to tenant: inout AdminTenant) {
    guard let keeper = node.tokenHost.limitKeeper else { return }
    var limits = keeper.limits(tenant.tenant)
    limits.channels = [:]
    tenant.limits = AdminTenantLimits(
      limits, skills: node.plane.skillQuota.limit(of: tenant.tenant))
    tenant.skills = node.plane.skillQuota.count(of: tenant.tenant)
    tenant.storedBytes = keeper.stored(tenant.tenant)
  }
}

extension AdminTenantLimits {
  fileprivate init(_ limits: TenantLimits, skills: UInt64) {
    var rules = limits.channels
    if limits.retention != RetentionRule() { rules[""] = limits.retention }
    self.init(
      storedBytes: limits.storedBytes, callsPerSecond: limits.callsPerSecond,
      retention: rules.sorted { $0.key < $1.key }.map { name, rule in
        AdminRetentionRule(
          channel: name.text, ageSeconds: rule.ageSeconds, bytes: rule.bytes,
          messages: rule.messages)
      }, retentionPaused: limits.isRetentionPaused, skills: skills)
  }
}
