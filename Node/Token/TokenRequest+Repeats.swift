public import Base

extension TokenRequest {
  /// Returns the tenant of a change whose result may only repeat an earlier request's, as "revoked" for a key that is revoked
  /// already. Such a result is only as durable as the earlier write.
  public func tenant(changedBefore result: Result<TokenReply, Fault>) -> TenantID? {
    if case .failure(let fault) = result, fault.code != .notFound, fault.code != .conflict {
      return nil
    }
    guard action.isChange, case .tenant(let tenant) = subject else { return nil }
    return tenant
  }
}

extension TokenAction {
  /// Whether the caller relies on a lasting effect.
  fileprivate var isChange: Bool {
    switch self {
    case .trust(let request): request.isChange
    case .createTenant, .suspendTenant, .resumeTenant, .deleteTenant, .setQuota, .grant,
      .grantKnown, .createKey, .revokeKey, .registerChannel, .endChannel, .revokeGrant,
      .createInvite, .createFederationInvite, .revokeInvite, .join, .putWelcome, .registerAgent,
      .changeAgent, .endAgent, .addKeyPackages, .endKeyPackages, .claimChannel, .releaseChannel,
      .putWelcomes, .recreateTenant, .changeLimits, .grantAgent, .revokeAgent, .refuseJoin,
      .createBoundKey, .setKeySkills, .setSkillLimit:
      true
    case .listTenants, .dropGrantee, .liveTokens, .account, .listKeys, .authenticate, .prove,
      .issueToken, .checkPrincipal, .listChannels, .getChannel, .listGrants, .listInvites, .pending,
      .getWelcome, .usage, .listAgents, .getAgent, .takeKeyPackage, .countKeyPackages,
      .awaitPending, .awaitWelcome, .limits, .skillLimit, .checkGuests, .getKeySkills,
      .proveExporter:
      false
    }
  }
}
