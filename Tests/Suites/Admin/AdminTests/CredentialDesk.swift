import AdminMessages
import Base
import Codec
import Credentials
import Foundation
import Testing
import TrustMessages

@testable import Control

/// A directory with a root of the tenant `acme`, and a node that makes keys. `@name` in a command is a file there.
final class CredentialDesk {
  let path = "/tmp/posthouse-credentials-\(UInt32.random(in: 0 ... .max))"
  var keys: [AdminKey] = []
  private(set) var requests: [[UInt8]] = []
  /// By key id.
  var skills: [String: [String]] = [:]
  var skillsFailure: FaultCode?
  var uploadFailure: FaultCode?
  var policy: [UInt8] = []
  var certificates: [TrustSeenCertificate] = []
  var openTo: [String] = []
  var unconfirmed: [String] = []

  init() throws {
    try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
    try #require(run("root create acme --out @root").code == .done)
  }

  deinit { try? FileManager.default.removeItem(atPath: path) }

  @discardableResult
  func run(_ line: String, environment: [String: String] = [:], failure: OutputFailure? = nil)
    -> (code: ExitCode, output: String, error: String)
  {
    var shell = Shell(answer)
    shell.terminal = RecordedTerminal(failure: failure)
    shell.environment["XDG_CONFIG_HOME"] = path
    shell.environment.merge(environment) { $1 }
    let code = shell.run(line.replacing(" @", with: " \(path)/"))
    return (code, shell.terminal.output, shell.terminal.error)
  }

  /// Runs `credential WORDS` with the root, and returns what it has written to `@cred`.
  @discardableResult func issue(_ words: String) throws -> AgentCredential {
    let done = run("credential \(words) --root @root --out @cred")
    try #require(done.code == .done, "\(done.error)")
    return try AgentCredential(parsing: text("cred"))
  }

  func text(_ name: String) throws -> String {
    try String(contentsOfFile: "\(path)/\(name)", encoding: .utf8)
  }

  func write(_ name: String, _ text: String, encoding: String.Encoding = .utf8) throws {
    try text.write(toFile: "\(path)/\(name)", atomically: false, encoding: encoding)
  }

  func mode(_ name: String) throws -> Int? {
    try FileManager.default.attributesOfItem(atPath: "\(path)/\(name)")[.posixPermissions] as? Int
  }

  private func answer(_ method: String, _ bytes: [UInt8]) throws(Fault) -> [[UInt8]] {
    requests.append(bytes)
    switch method {
    case AdminService.getStatus.path:
      return [AdminNodeStatus(apiUrls: ["https://relay.example.org:8443"]).encoded()]
    case AdminService.listKeys.path: return [AdminListKeysResponse(keys: keys).encoded()]
    case AdminService.createKey.path: return [makeKey(try request(bytes), nil)]
    case AdminService.createBoundKey.path:
      let asked: AdminCreateBoundKeyRequest = try request(bytes)
      return [makeKey(asked.key ?? AdminCreateKeyRequest(), asked.binding)]
    case AdminService.revokeKey.path:
      let asked: AdminRevokeKeyRequest = try request(bytes)
      keys.removeAll { $0.keyID == asked.keyID }
      return [[]]
    case AdminService.getKeySkills.path, AdminService.setKeySkills.path:
      if let skillsFailure { throw Fault(skillsFailure) }
      let asked: AdminKeySkillsRequest = try request(bytes)
      if method == AdminService.setKeySkills.path { skills[asked.keyID] = asked.skills }
      let list = skills[asked.keyID]
      return [AdminKeySkills(recorded: list != nil, skills: list ?? []).encoded()]
    case AdminService.getPolicy.path: return [TrustStoredPolicy(policy: policy).encoded()]
    case AdminService.putPolicy.path:
      if let uploadFailure { throw Fault(uploadFailure) }
      let offered = try request(bytes, as: TrustPolicyUpload.self)
      guard accepts(offered) else { throw Fault(.conflict, "the node refuses the policy") }
      policy = offered.policy
      return [TrustStoredPolicy(policy: policy, unconfirmed: unconfirmed).encoded()]
    case AdminService.explainCall.path: return [TrustExplanation(openTo: openTo).encoded()]
    case AdminService.listCertificates.path:
      return [TrustSeenCertificates(certificates: certificates).encoded()]
    case AdminService.reportCertificate.path:
      certificates.append(try request(bytes))
      return [[]]
    default: return []
    }
  }

  private func accepts(_ upload: TrustPolicyUpload) -> Bool {
    guard let old = try? TenantPolicy(decoding: policy),
      let new = try? TenantPolicy(decoding: upload.policy), old != new
    else { return true }
    return old.rootFingerprint == new.rootFingerprint ? new.isNewer(than: old) : upload.replaceRoot
  }

  private func makeKey(_ asked: AdminCreateKeyRequest, _ binding: AdminKeyBinding?) -> [UInt8] {
    let bytes = (0..<48).map { _ in UInt8.random(in: 0 ... .max) }
    var key = AdminKey(keyID: Text.base32(Array(bytes.prefix(16))))
    key.scopes = asked.scopes
    key.binding = binding
    key.expiresUnixNs = asked.ttlSeconds * 1_000_000_000
    keys.append(key)
    var made = AdminCreateKeyResponse(key: key)
    made.apiKey = "sk_live_" + Text.base32(bytes)
    return made.encoded()
  }
}
