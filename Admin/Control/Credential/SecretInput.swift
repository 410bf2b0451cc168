internal import Backups
internal import Base
internal import Credentials
internal import Glibc
internal import Json
internal import ManagedTls
internal import Settings

/// Reads roots, credentials and keys from files. Errors never repeat a file's content.
enum SecretInput {
  /// Enough for the longest credential in UTF-16 with line breaks.
  private static let fileBytes = 4 * CredentialLimits.textBytes

  private static let prefixes =
    SecretText.allCases.map(\.rawValue) + [
      "sk_live_", "phs_", "eyJ", JoinToken.prefix, RecoveryKey.prefix,
    ]

  /// Removes the command line's secrets from an error that quotes them, as that of a mistyped command does.
  static func hidingSecrets(of arguments: [String], in text: String) -> String {
    var hidden = text
    for part in arguments.flatMap({ $0.split { "=\"'".contains($0) || $0.isWhitespace } })
    where part.utf8.count >= 32 && prefixes.contains(where: { part.hasPrefix($0) }) {
      hidden = hidden.replacing(part, with: "(a secret)")
    }
    return hidden
  }

  /// Refuses a secret in the place of a path or a name, before an error can repeat it.
  static func refuseSecrets(in parsed: CommandSyntax.Parsed) throws(Fault) {
    let given = parsed.options + parsed.arguments.map { (name: "the argument", value: $0) }
    for (name, value) in given where name != "--admin-token" && value.utf8.count >= 32 {
      if SecretText.kind(of: value) != nil
        || prefixes.contains(where: value.hasPrefix)
      {
        throw Fault(
          .usage, "\(name) is a secret, which other users can see in a command line: name its file")
      }
    }
    if let empty = given.first(where: { $0.value.isEmpty && parsed.requiresValue($0.name) }) {
      throw Fault(.usage, "\(empty.name) is empty")
    }
    if given.count(where: { $0.value == "-" && $0.name != "--out" }) > 1 {
      throw Fault(.usage, "only one file can come from standard input")
    }
  }

  static func root(_ path: String) throws(Fault) -> TenantRoot {
    let text = try text(path)
    return try checked(path) { () throws(CredentialError) in try TenantRoot(parsing: text) }
  }

  /// Reads the root that the option `--root` names.
  static func root(of call: Call) throws(Fault) -> TenantRoot {
    try refuseSecrets(in: call.parsed)
    guard let path = call.parsed.value("--root") else {
      throw Fault(.usage, "--root FILE is required; `posthouse root create TENANT` makes a root")
    }
    return try root(path)
  }

  static func credential(_ path: String) throws(Fault) -> AgentCredential {
    let text = try text(path)
    return try checked(path) { () throws(CredentialError) in try AgentCredential(parsing: text) }
  }

  /// Reads a key alone, or the JSON that `tenant create` and `key create` print.
  static func apiKey(_ path: String) throws(Fault) -> String {
    let text = try text(path)
    let key = JsonValue(parsing: Array(text.utf8))?["api_key"]?.text ?? text
    guard key.hasPrefix("sk_"), key.utf8.allSatisfy({ (0x21..<0x7f).contains($0) }) else {
      throw Fault(.usage, "\(path) must hold one API key (sk_live_...) and nothing else")
    }
    return key
  }

  static func skillSecret(_ path: String) throws(Fault) -> String {
    // Any text can be a skill secret, so a path that cannot be read may be one.
    let secret = try text(path, shownAs: "the file of --import-secret-file")
    let top = secret.dropFirst().prefix { $0 != "/" }
    let isAbsolute = secret.hasPrefix("/") && !top.isEmpty && CertificateFiles.exists("/\(top)")
    if isAbsolute || ["./", "../", "~/"].contains(where: secret.hasPrefix) {
      throw Fault(.usage, "\(path) holds a path, not a skill secret")
    }
    if SecretText.kind(of: secret) != nil || secret.hasPrefix("sk_live_")
      || secret.contains("POSTHOUSE_SKILL_SECRET=")
    {
      throw Fault(.usage, "\(path) must hold the skill secret and nothing else")
    }
    return secret
  }

  /// Returns the content of a file or a pipe, and one byte more than `limit` if it is too long.
  static func bytes(_ path: String, limit: Int, shownAs: String? = nil) throws(Fault) -> [UInt8] {
    guard let bytes = readFile(path == "-" ? "/dev/stdin" : path, limit: limit + 1) else {
      let code = errno
      let problem = "cannot read \(shownAs ?? path): \(unsafe String(cString: strerror(code)))"
      throw code == ENOENT ? Fault(.notFound, problem, reason: .noSuchFile) : Fault(.usage, problem)
    }
    return bytes
  }

  /// Returns the text of a file or a pipe without the blanks around it; `-` is standard input.
  private static func text(_ path: String, shownAs: String? = nil) throws(Fault) -> String {
    let name = shownAs ?? path
    let bytes: [UInt8] = try bytes(path, limit: fileBytes, shownAs: shownAs)
    guard bytes.count <= fileBytes, let saved = SavedText.utf8(bytes),
      let text = String(validating: saved, as: UTF8.self)
    else { throw Fault(.usage, "\(name) is not a text of at most \(fileBytes) bytes") }
    func isBlank(_ scalar: Unicode.Scalar) -> Bool {
      scalar.properties.isWhitespace || scalar == "\u{feff}" || scalar == "\u{200b}"
    }
    let inner = text.unicodeScalars.drop(while: isBlank).reversed().drop(while: isBlank).reversed()
    return String(String.UnicodeScalarView(inner))
  }
}

/// Reports a problem with a root or a credential as a usage error. `source` names the file or the variable.
func checked<Value>(_ source: String? = nil, _ work: () throws(CredentialError) -> Value)
  throws(Fault) -> Value
{
  do {
    return try work()
  } catch {
    throw Fault(.usage, (source.map { "\($0): " } ?? "") + error.description)
  }
}

extension CommandSyntax.Parsed {
  fileprivate func requiresValue(_ option: String) -> Bool {
    command?.options.first { $0.name == option }?.placeholder != nil
  }
}
