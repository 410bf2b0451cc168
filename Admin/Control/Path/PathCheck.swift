internal import Base
internal import Settings

/// `posthouse path`: probes the proxies in front of a node, and reports findings with their remedies.
enum PathCheck: Command {
  static let form = CommandForm(
    "path", "Test the way to a node as an agent does. It prints the proxy settings to change.",
    arguments: [CommandArgument("URL")],
    options: [
      CommandOption("--api", value: "URL", "The HTTP API, if it is not at URL."),
      CommandOption(
        "--idle", value: "DURATION",
        "How long streams stay silent; 0 skips the wait. Default: \(Limits.pathIdleSeconds)s. "
          + "(--timeout defaults to \(Limits.pathAnswerSeconds)s here.)"),
      CommandOption(
        "--credential-file", value: "FILE",
        "Make a real call with this credential, which may serve \(AgentTrial.skillPrefix)*."),
      CommandOption(
        "--key-file", value: "FILE", "Make a real call with this API key. A JWT tests streams only."
      ),
    ],
    examples: [
      "posthouse path https://relay.example.org --credential-file probe.credential",
      "posthouse path https://n1.example.org:8443 --idle 6m -o json",
    ])

  static func run(_ call: Call) throws(Fault) {
    let plan = try PathPlan(call.parsed)
    let prober = PathProber(
      plan: plan, client: try ProbeClient(trust: plan.trust, timeout: plan.timeout),
      progress: call.renderer.progress)
    var observations = prober.observe()
    if let trial = plan.trial, let runTrial = call.commands.client?.runTrial,
      observations.allSatisfy({ PathDiagnosis($0).allowsTrial })
    {
      call.renderer.progress("making a call")
      observations[0].trial = runTrial(trial)
    }
    let report = PathView(
      diagnoses: observations.map { observed in
        var seen = observed
        if PathDiagnosis(seen).needsErrorPage { seen.errorPage = prober.errorPage(seen.address) }
        return PathDiagnosis(seen)
      })
    call.renderer.show(report.view(call.renderer.form))
    call.outcome = report.exitCode
  }
}
