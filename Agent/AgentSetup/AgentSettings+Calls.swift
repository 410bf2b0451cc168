internal import AgentBase
internal import AgentProcess
package import CallCrypto
internal import Calls

extension AgentSettings {
  /// The part of cleaned settings that the core's calls depend on.
  package var forCalls: CallSettings {
    let name =
      workerName ?? AgentVariables(only: "WORKER_NAME")["WORKER_NAME"]
      ?? WorkerLabel.defaultName(
        agent: identity, host: ProcessFacts.hostName, process: ProcessFacts.id)
    var settings = CallSettings(identity: identity, workerName: name)
    settings.backend = ProcessFacts.backend
    settings.directory = directory
    settings.current = current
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
