internal import Base
internal import Settings

/// `posthouse path`: probes the proxies in front of a node, and reports findings with their remedies.
///
/// A proxy is recognised by its headers and error pages. A TCP proxy has neither, so the settings of all proxies are printed
/// for it. Without a credential, `no_grpc` is found only behind a recognised proxy. The probes send TCP keepalives, but no
/// HTTP/2 PING. A limit on a stream's total duration appears as `idle_cut`, and the registry's port as `wrong_port`.
enum PathCheck: Command {
  static let form = CommandForm(
    "path",
    "Test the way to a node as an agent does. It prints the proxy settings to change. "
      + "In those, replace the words in capitals with your own values. It tests only the first address of the URL's "
      + "host. The exit code is 0 with at most warnings, 5 for unreachable, 4 if only the credential is refused, and "
      + "1 for any other finding.",
    arguments: [CommandArgument("URL")],
    options: [
      CommandOption("--api", value: "URL", "The HTTP API, if it is not at URL."),
      CommandOption(
        "--idle", value: "DURATION",
        "How long streams stay silent; 0 skips the wait, and 6m outlasts Envoy's default. Default: \(Limits.pathIdleSeconds)s. "
          + "(--timeout defaults to \(Limits.pathAnswerSeconds)s here.)"),
      CommandOption(
        "--credential-file", value: "FILE",
        "Make a real call with this credential, which may serve \(AgentTrial.skillPrefix)*. "
          + "Its CA is used, but not its URL. The call has 1 MiB, and counts towards the tenant's usage."
      ),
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
