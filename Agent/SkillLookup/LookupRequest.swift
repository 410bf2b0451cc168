internal import AgentBase
internal import Base
internal import CallCrypto
internal import Codec
internal import RelayAccess

/// Repeats one question to the agent's present node until it is answered, refused or cancelled.
final class LookupRequest<Response: ProtoMessage> {
  private let link: ClusterLink
  private let path: String
  private let frame: Bytes
  private let metadata: [(String, String)]
  /// Names the method in the error about a node that lacks it.
  private let feature: String
  private let steps: Steps<Response>
  private var pause = LookupLimits.pauses.lowerBound
  private var hasRenewedToken = false

  init(
    _ path: String, _ frame: Bytes, metadata: [(String, String)], feature: String,
    on link: ClusterLink, _ done: @escaping ResultCallback<Response>
  ) {
    self.link = link
    self.path = path
    self.frame = frame
    self.metadata = metadata
    self.feature = feature
    steps = Steps(done)
  }

  func start() -> Cancellation {
    attempt()
    return steps.cancellation
  }

  private func attempt() {
    steps.current = link.ask(path, frame, metadata: metadata) { [self] in receive($0) }
  }

  private func receive(_ result: Result<Response, AgentError>) {
    guard case .failure(let error) = result else { return steps.finish(result) }
    if let final = handle(error) { return steps.finish(.failure(final)) }
    steps.current = link.retry(after: pause.boundedInterval, failedAt: nil) { [self] in attempt() }
    pause = min(pause * 2, LookupLimits.pauses.upperBound)
  }

  /// Returns the final error, or prepares another attempt.
  private func handle(_ error: AgentError) -> AgentError? {
    if error.reason == .wrongService, error.code == "unavailable" {
      let service = path.dropFirst().prefix { $0 != "/" }
      return AgentError(
        .runtime, "unimplemented", "\(link.monitor.connection.address) has no \(feature)",
        remedy: "upgrade the relay to 0.3.0 or later; a proxy must forward \(service)")
    }
    if error.kind == .auth, error.code != "forbidden", !exchange(&hasRenewedToken, with: true) {
      link.api.keeper.drop()
      return nil
    }
    guard error.kind == .transport else { return error.code == "rate_limited" ? nil : error }
    if error.isWrongAddress { return link.monitor.addressed(error) }
    link.noteFailure(error)
    return nil
  }
}
