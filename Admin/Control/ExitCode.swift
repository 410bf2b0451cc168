public import Base

/// The exit code of the process: scripts decide by it.
public enum ExitCode: Int32, Sendable {
  case done = 0
  case failed = 1
  case usage = 2
  case notFound = 3
  case refused = 4
  case unreachable = 5
  case conflict = 6
  case timedOut = 7

  public init(_ code: FaultCode) {
    self =
      switch code {
      case .usage, .badSetting, .badRequest, .badChannelName: .usage
      case .notFound, .retentionPassed: .notFound
      case .unauthorized, .tokenExpired, .forbidden, .quotaExceeded, .registryFull, .rateLimited,
        .tooLarge,
        .diskFull, .tokenRefused,
        .tenantSuspended, .keyRevoked, .revoked, .notConfirmed, .clientOutdated, .welcomesFull:
        .refused
      case .unreachable, .unavailable, .draining: .unreachable
      case .conflict, .epochTaken, .commitVoid, .groupInfoStale, .producerStale, .nameCollision:
        .conflict
      case .deadlineExceeded: .timedOut
      case .stalled, .damaged, .unimplemented, .internal, .badCertificate, .outputLost: .failed
      }
  }

  init(ofAgent code: AgentCode) {
    self =
      switch code {
      case .invalidRequest: .usage
      case .badCredential, .credentialExpired, .credentialOutdated, .unauthenticated,
        .unverifiedCaller, .unverifiedSkill, .keyChanged, .wrongSkillSecret:
        .refused
      case .keyReused, .questionClosed: .conflict
      case .timeout: .timedOut
      default: .failed
      }
  }
}
