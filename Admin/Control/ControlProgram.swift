internal import Base
internal import Settings

/// The program `posthouse`: from words to an exit code.
public enum ControlProgram {
  /// `arguments` without the program's name.
  package static func run(
    arguments: [String], environment: [String: String], terminal: any Terminal,
    adding client: ClientCommands? = nil
  ) -> ExitCode {
    run(
      arguments: arguments, environment: environment, terminal: terminal,
      openers: .standard, commands: CommandSet(client: client))
  }

  static func run(
    arguments: [String], environment: [String: String], terminal: any Terminal,
    openers: LinkOpeners,
    commands: CommandSet = CommandSet()
  ) -> ExitCode {
    let noColor = !(environment["NO_COLOR"] ?? "").isEmpty
    var renderer = Renderer(
      form: guessForm(arguments), terminal: terminal, noColor: noColor)
    var path: [String] = []
    do throws(Fault) {
      let parsed: CommandSyntax.Parsed
      switch try commands.parse(arguments) {
      case .help(let text):
        renderer.show(plain: text)
        try renderer.checkOutput()
        return .done
      case .run(let run): parsed = run
      }
      path = parsed.command?.path ?? []
      if let name = parsed.value("--output") {
        guard let form = OutputForm(rawValue: name) else {
          let forms = OutputForm.allCases.map(\.rawValue).joined(separator: ", ")
          throw Fault(.usage, "-o requires one of \(forms), not \"\(name)\"")
        }
        renderer = Renderer(form: form, terminal: terminal, noColor: noColor)
      }
      let call = Call(
        parsed: parsed, environment: environment, renderer: renderer,
        finder: NodeFinder(environment: environment, openers: openers), commands: commands)
      defer { call.close() }
      do throws(Fault) {
        try commands.command(parsed).run(call)
      } catch {
        guard error.code == .notFound, error.reason != .noSuchFile else { throw error }
        throw call.partialDirectory()?.qualify(notFound: error) ?? error
      }
      call.partialDirectory()?.tell(renderer)
      renderer.clearProgress()
      try renderer.checkOutput()
      return call.outcome
    } catch {
      var hidden = error
      hidden.detail = SecretInput.hidingSecrets(of: arguments, in: error.detail)
      renderer.show(hidden, command: path)
      return ExitCode(error.code)
    }
  }

  /// The form of errors found before the command line is understood.
  private static func guessForm(_ arguments: [String]) -> OutputForm {
    for (at, word) in arguments.enumerated() {
      if word == "--" { break }
      var text: String?
      if word == "-o" || word == "--output" {
        text = at + 1 < arguments.count ? arguments[at + 1] : nil
      } else if word.hasPrefix("--output=") {
        text = String(word.dropFirst(9))
      } else if word.hasPrefix("-o") {
        text = String(word.dropFirst(word.hasPrefix("-o=") ? 3 : 2))
      }
      if let text, let form = OutputForm(rawValue: text) { return form }
    }
    return .table
  }

  /// Every operator's command. The help lists those with the same first word in this order.
  static let commands: [any Command.Type] = [
    DevRun.self, StatusShow.self, HealthCheck.self, PathCheck.self, TopShow.self, UsageShow.self,
    TenantCreate.self, TenantList.self, TenantShow.self, TenantSuspend.self, TenantResume.self,
    TenantDelete.self, TenantQuota.self, TenantRetention.self, TenantRegion.self,
    KeyCreate.self, KeyList.self, KeySkills.self, KeyRevoke.self, SigningKeyRotate.self,
    RootCreate.self, RootShow.self,
    PolicyApply.self, PolicyShow.self, PolicyExplain.self, PolicyRevoke.self, PolicyUnrevoke.self,
    PolicyAdmit.self, PolicyDeny.self, PolicyTrust.self, PolicyUntrust.self, PolicyRotate.self,
    PolicyActivate.self, PolicyPush.self,
    CredentialCreate.self, CredentialList.self, CredentialShow.self, CredentialRenew.self,
    CredentialRotate.self,
    IssuerAdd.self, IssuerList.self, IssuerRemove.self, IssuerTest.self,
    FederationCard.self, FederationAdd.self, FederationList.self, FederationRemove.self,
    SkillExport.self, SkillUnexport.self, SkillExportList.self, GuestList.self, GuestRevoke.self,
    GuestAdmit.self,
    RegistryList.self, RegistryShow.self, RegistryDiscover.self, RegistryPurge.self,
    GossipStatus.self, GossipDigest.self, GossipSync.self, GossipPeerList.self,
    ChannelList.self, ChannelShow.self, ChannelTail.self, ChannelVerify.self, ChannelGrant.self,
    ChannelRevoke.self, ChannelRepair.self, ChannelDelete.self,
    QueueList.self, QueueShow.self, QueueWorkers.self, QueueCalls.self, QueueCallShow.self,
    QueuePause.self, QueueResume.self, QueueRetry.self, QueuePurge.self, QueueErase.self,
    QueueDelete.self,
    BackupCreateKey.self,
    BackupCreate.self, BackupVerify.self, BackupRestore.self, BackupResolve.self,
    NodeList.self, NodeShow.self, NodeJoin.self, NodeDrain.self, NodeForget.self, NodeReplace.self,
    NodeEvict.self,
    RingShow.self, RingOwner.self, RingPlanShow.self, RingDiff.self, RingStage.self, RingApply.self,
    RingRevert.self, RingHistoryShow.self, GossipRtt.self, ClusterCreate.self, JoinTokenCreate.self,
    ClusterJoin.self, JoinTokenList.self, JoinTokenRevoke.self, ClusterInit.self,
    ClusterResize.self,
    ClusterBackup.self,
    MetadataShow.self, MetadataMove.self, MetadataUpgrade.self, MetadataRecover.self,
    TlsInit.self, TlsIssue.self, TlsCluster.self, TlsShow.self, TlsReplaceCA.self,
    AdminToken.self, AdminTokenList.self, AdminTokenRevoke.self, AdminConfirm.self,
    AuditVerify.self,
    ErrorsList.self, ErrorsLookup.self, ConfigShow.self, VersionShow.self,
    ContextList.self, ContextAdd.self, ContextUse.self, ContextRemove.self,
    CompletionShow.self,
  ]

  static let syntax = CommandSyntax(
    program: "posthouse",
    summary: "Operates Posthouse nodes and clusters, and calls and serves skills.",
    options: [
      CommandOption(
        "--output", short: "o", value: "FORM", "table, wide, json, jsonl, csv or name."),
      CommandOption("--admin-socket", value: "PATH", "The node's admin socket."),
      CommandOption(
        "--data", value: "DIR", "A data directory: its running node, else the database itself."),
      CommandOption("--context", value: "NAME", "A node by the name that `context add` gave it."),
      CommandOption(
        "--address", value: "HOST:PORT", "A node's gRPC address; requires --admin-token."),
      CommandOption(
        "--admin-token", value: "TOKEN",
        "Admin credential; better in POSTHOUSE_ADMIN_TOKEN, where other users cannot see it."),
      CommandOption("--tls", "Reach --address over TLS."),
      CommandOption(
        "--ca", value: "FILE", "CAs (PEM) to trust instead of the system's; implies --tls."),
      CommandOption("--insecure", "Send the admin token in clear text off this machine."),
      CommandOption("--timeout", value: "DURATION", "Longest wait for an answer. Default: 30s."),
      CommandOption("--version", "Print the version."),
    ],
    commands: commands.map { $0.form }, groups: HelpTopics.groups,
    introductions: HelpTopics.introductions,
    ending:
      "Exit codes: 0 done, 1 failed, 2 usage, 3 not found, 4 refused, 5 unreachable, 6 conflict, "
      + "7 timed out.")
}
