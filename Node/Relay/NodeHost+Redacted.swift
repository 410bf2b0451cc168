import NodeCore
import Operations
public import Settings

// With `allow_redacted` a published text is an API key.
extension NodeHost {
  /// The warning for settings that accept that text from other machines; nil: these do not.
  public static func checkRedactedKey(_ settings: NodeSettings) -> String? {
    exposure(
      settings, [settings.http, settings.httpTls, settings.quic, settings.edge, settings.edgeTls])
  }

  /// Goes by the addresses in use, which differ from the settings when sockets are inherited.
  func warnOfRedactedKey() {
    let listening = [
      addresses.http, addresses.httpTls, addresses.quic, addresses.edge, addresses.edgeTls,
    ].map { HostPort($0) }
    guard let warning = exposure(settings, listening) else { return }
    log.warn(warning)
    problems.say("redacted", warning, cure: "allow_redacted = false")
  }
}

private func exposure(_ settings: NodeSettings, _ tokenApi: [HostPort?]) -> String? {
  let exposed = tokenApi.compactMap(\.self).filter { !$0.isLoopback }
  guard settings.allowRedacted, let address = exposed.first else { return nil }
  return "allow_redacted is set: anyone who reaches \(address) can act as the node's only tenant"
}
