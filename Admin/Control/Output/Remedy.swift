internal import Base

/// Chooses the advice under a failed command's error. The catalogue's advice is for any client, and knows no command.
enum Remedy {
  /// `command`: its words, such as `issuer add`. Returns nil where the error's own text says all that is known.
  static func text(for fault: Fault, command: [String]) -> String? {
    if let text = fault.reason.flatMap(text(for:)) { return text }
    switch fault.code {
    case .usage: return fault.detail.isEmpty ? fault.code.advice : nil
    case .badRequest, .tooLarge:
      return "`\((["posthouse"] + command).joined(separator: " ")) --help` describes the arguments."
    case .notFound where command == ["channel", "grant"] || command == ["channel", "revoke"]:
      return
        "Check the channel with `posthouse channel show`, and the tenant with `posthouse tenant ls`."
    case .notFound where command == ["queue", "call"]:
      return
        "The history has only recent calls, and is lost when a queue changes its node. Try `posthouse queue show`."
    case .notFound where command == ["queue", "retry"] || command == ["queue", "purge"]:
      return
        "`posthouse queue ls` lists what exists, and `posthouse queue call CALL` shows a call's state."
    case .notFound: return listing(for: command)
    case .unreachable where command.first == "credential",
      .unauthorized where command.first == "credential":
      return
        "An API key comes from the node: use its admin socket, an admin token, or --url with --tenant-key-file."
        + (fault.code == .unreachable ? " A port with TLS requires https://." : "")
    case .unreachable where command.first == "policy":
      return
        "The node stores the policy: use its admin socket, an admin token, or --url with --tenant-key-file."
    case .unreachable where command == ["cluster", "join"]:
      return
        "Check that the token's node runs, and that its cluster port is open to this machine. Then repeat the command."
    case .deadlineExceeded where command == ["cluster", "join"]:
      return "Check that the nodes can reach each other's cluster port. Then repeat the command."
    case .deadlineExceeded where command == ["tls", "replace-ca"]:
      return "`posthouse tls replace-ca --status` shows the state of the replacement."
    case .badSetting: return command.first == "config" ? fault.code.advice : nil
    case .unauthorized: return command.first == "federation" ? nil : text(for: .adminAccess)
    case .tenantSuspended: return "Resume the tenant: `posthouse tenant resume TENANT`."
    case .unavailable: return "`posthouse check` shows what is down. If nothing is, try again."
    case .deadlineExceeded:
      return
        "The node may still finish the work. Check its state, or repeat with a longer --timeout."
    case .rateLimited: return "Wait a moment, then try again."
    case .diskFull: return "Free space on that volume, then repeat the command."
    case .damaged where command == ["channel", "tail"] || command.first == "queue":
      return fault.code.advice
    case .damaged:
      return command == ["backup", "restore"]
        ? "Restore another backup, or salvage this one with --allow-damage." : nil
    case .forbidden, .conflict, .quotaExceeded, .nameCollision, .unimplemented, .internal,
      .keyRevoked:
      return nil
    default: return fault.code.advice
    }
  }

  private static func text(for reason: FaultReason) -> String? {
    switch reason {
    case .issuerNotAllowed:
      "Add the URL to issuer.allow (--issuer-allow) on every node, or give the keys with --jwks FILE."
    case .adminAccess:
      "Use the admin socket, or a token that `posthouse admin token` has made with the access that you need."
    case .socketDenied: "Run the command as the node's user, or as a member of its group."
    case .noSuchFile: "Check the path."
    case .noSuchContext: "`posthouse context add` makes a context."
    case .untrustedCertificate:
      "Name the node's CA with --ca FILE, and check the certificate's names and dates."
    case .notTls, .tlsFailed, .tlsAlert, .certificateRefused:
      "Check the port: --tls and --ca are for the node's grpc_tls address, and only for that."
    case .httpPort, .wrongService, .noSharedProtocol: "Give --address the node's gRPC port."
    case .etcdSilent: "`posthouse metadata show` shows the state of etcd."
    default: nil
    }
  }

  /// Names the command that lists what `command` looks for.
  private static func listing(for command: [String]) -> String? {
    let list = lists[command.joined(separator: " ")] ?? command.first.flatMap { lists[$0] }
    return list.map { "`posthouse \($0)` lists what exists." }
  }

  /// The listing commands, by a command or by its first word.
  static let lists = [
    "tenant": "tenant ls", "usage": "tenant ls", "key": "tenant ls", "key revoke": "key ls TENANT",
    "key skills": "key ls TENANT",
    "credential": "tenant ls", "issuer": "tenant ls", "issuer rm": "issuer ls TENANT",
    "queue": "queue ls", "registry": "registry ls", "node": "node ls", "ring": "node ls",
    "cluster": "node ls", "cluster revoke": "cluster tokens", "federation rm": "federation ls",
    "errors": "errors ls",
  ]
}
