internal import AgentProcess
internal import Calls
internal import FoundationEssentials

extension AgentSettings {
  /// The part of cleaned settings that the core's calls depend on.
  var forCalls: CallSettings {
    let process = ProcessInfo.processInfo
    let name =
      workerName ?? AgentVariables(process.environment)["WORKER_NAME"]
      ?? WorkerLabel.defaultName(
        agent: identity, host: HostName.current, process: process.processIdentifier)
    var settings = CallSettings(identity: identity, workerName: name)
    settings.directory = directory
    settings.credential = credential
    settings.skillSecret = skillSecret
    settings.skillSecretOrigin = skillSecretOrigin
    settings.trustedRoots = trustedRoots
    settings.distrusted = distrusted
    settings.keyUpdateInterval = keyUpdateInterval
    settings.replayWindow = replayWindow
    settings.log = log
    settings.hasApiKey = apiKey != nil
    settings.warnDirectly = { [identity] in
      AgentEvent(level: .warning, text: $0).warnOnStandardError(agent: identity)
    }
    return settings
  }
}
