public import AgentBase
internal import AgentProcess
internal import Base
internal import BaseCrypto
public import Credentials
internal import MLSCrypto

/// A file with one secret, as a user has saved it or a platform has mounted it.
package enum SecretFile: String {
  case credential
  case skillSecret = "skill secret"

  /// Returns the text without the whitespace around it.
  package func read(_ given: String) throws(AgentError) -> String {
    let path = try AgentSettings.expanded(given)
    var problem = "there is no file \(path)"
    do throws(Fault) {
      if let saved = try CertificateFile.read(path) {
        let bytes = SavedText.utf8(saved)
        if let bytes, let text = String(validating: bytes, as: UTF8.self) { return text.trimmed }
        problem =
          "\(path) "
          + (bytes.map(Self.describeInvalid) ?? "begins as UTF-16, but is cut off or damaged")
      }
    } catch {
      problem = error.detail
    }
    // The secret itself may stand in the place of its path.
    if Credentials.SecretText.kind(of: given) != nil
      || (given.count >= 32 && !PathShape.matches(given))
    {
      problem = "its name is that of no readable text file, and looks like a secret"
    }
    throw AgentError(
      self == .credential ? .auth : .runtime,
      self == .credential ? "bad_credential" : "bad_request",
      "cannot read the \(rawValue)'s file: \(problem)", remedy: "check the path and the file")
  }

  private static func describeInvalid(_ bytes: [UInt8]) -> String {
    let lines = String(decoding: bytes, as: UTF8.self).prefix { $0 != "\u{fffd}" }
      .split(omittingEmptySubsequences: false) { $0.isNewline }
    return
      "has a byte that is not UTF-8 at line \(lines.count), column \((lines.last?.count ?? 0) + 1)"
  }
}

extension AgentCredential {
  /// Reads a credential's file. An agent adopts the file's renewals, unless it is a pipe. Throws `bad_credential`.
  public static func read(file: String) throws(AgentError) -> AgentCredential {
    CryptoLibrary.prepare()
    let text = try SecretFile.credential.read(file)
    let path: String = ProcessFacts.absolutePath(try AgentSettings.expanded(file))
    do throws(CredentialError) {
      var credential = try AgentCredential(parsing: text)
      if ProcessFacts.stamp(ofFile: path) != nil { credential.file = path }
      return credential
    } catch {
      throw .unusableCredential("\(file): \(error)")
    }
  }

  /// Reads the one of the two that is given.
  package static func read(line: String?, file: String?) throws(AgentError) -> AgentCredential? {
    guard let line else { return try file.map(read(file:)) }
    guard file == nil else {
      throw .unusableCredential(
        "both a credential and a credential's file are given",
        remedy: "set only one of POSTHOUSE_CREDENTIAL and POSTHOUSE_CREDENTIAL_FILE")
    }
    CryptoLibrary.prepare()
    do throws(CredentialError) {
      return try AgentCredential(parsing: line)
    } catch {
      if Credentials.SecretText.kind(of: line) != nil {
        throw .unusableCredential(error.description)
      }
      throw .unusableCredential(
        error.description,
        remedy:
          "pass the line of `posthouse credential create`; a path belongs in POSTHOUSE_CREDENTIAL_FILE"
      )
    }
  }
}

extension AgentError {
  package static func unusableCredential(
    _ text: String, remedy: String = "copy or create the credential again"
  )
    -> AgentError
  {
    AgentError(.auth, "bad_credential", text, remedy: remedy)
  }
}
