import BaseCrypto
import FoundationEssentials
import Glibc
import MLS
import MLSCrypto

/// One member on standard input and output, for tests with other libraries: a line for each call, `ok` or `error` with the
/// answer in hexadecimal. `help` lists the calls.
@main
enum Program {
  static func main() {
    let session = Session()
    while let line = readLine() {
      var words = line.split(separator: " ").map(String.init)
      if words.isEmpty { continue }
      let call = words.removeFirst()
      do {
        print("ok", try session.run(call, words))
      } catch {
        print("error \(error)")
      }
      fflush(nil)
    }
  }
}

struct Misuse: Error, CustomStringConvertible {
  var description: String
}

final class Session {
  private var own: [KeyPackageSecrets] = []
  private var key: SignatureKey?
  private var name: [UInt8] = []
  private var member: Member?
  /// An own commit that waits for `accepted` or `rejected`.
  private var staged: OwnCommit?
  /// An own external commit that waits for `accepted`.
  private var joining: ExternalJoin?

  private func inGroup() throws -> Member {
    guard let member else { throw Misuse(description: "create or join comes first") }
    return member
  }

  func run(_ call: String, _ words: [String]) throws -> String {
    func bytes(_ at: Int) throws -> [UInt8] {
      guard at < words.count, let out = Hex.decode(words[at]) else {
        throw Misuse(description: "\(call): argument \(at + 1) is no hexadecimal text")
      }
      return out
    }
    switch call {
    case "identity":
      guard let suite = CipherSuite(rawValue: UInt16(try bytes(1)[0])) else {
        throw Misuse(description: "no such suite")
      }
      name = try bytes(0)
      key = try SignatureKey.generate(suite)
      return ""
    case "keypackage":
      let made = try makeKeyPackage()
      own.append(made)
      return Hex.encode(MLSMessage(made.package).encoded)
    case "create":
      let senders =
        words.count > 1 ? [Extension(type: Extension.externalSenders, data: try bytes(1))] : []
      member = Member(
        try Group(
          creating: try bytes(0), try makeKeyPackage(), extensions: senders, policy: policy))
      return ""
    case "info": return Hex.encode(MLSMessage(try inGroup().group.info()).encoded)
    case "external":
      guard let info = try MLSMessage(decoding: try bytes(0)).groupInfo else {
        throw Misuse(description: "no GroupInfo")
      }
      let join = try ExternalJoin(info, try makeKeyPackage(), policy: policy)
      let text = Hex.encode(join.message.encoded)
      joining = consume join
      return text
    case "join":
      guard let welcome = try MLSMessage(decoding: try bytes(0)).welcome else {
        throw Misuse(description: "no Welcome")
      }
      let tree = words.count > 1 ? try bytes(1) : nil
      member = Member(try Group(joining: welcome, own, tree: tree, policy: policy))
      return ""
    case "add":
      guard let package = try MLSMessage(decoding: try bytes(0)).keyPackage else {
        throw Misuse(description: "no key package")
      }
      return try stage([.add(package)])
    case "remove": return try stage([.remove(leaf: UInt32(try bytes(0)[0]))])
    case "commit": return try stage([])
    case "propose": return Hex.encode(try inGroup().group.proposeUpdate().encoded)
    case "accepted":
      var join: ExternalJoin?
      swap(&join, &joining)
      if let join {
        member = Member(join.accepted())
        return ""
      }
      var commit: OwnCommit?
      swap(&commit, &staged)
      guard let commit else { throw Misuse(description: "no commit waits") }
      try inGroup().group.merge(commit.accepted())
      return ""
    case "rejected":
      staged = nil
      return ""
    case "encrypt": return Hex.encode(try inGroup().group.encrypt(try bytes(0)).encoded)
    case "receive": return try receive(try bytes(0))
    case "public":
      try inGroup().group.policy.sendsPublicHandshakes = words.first != "no"
      return ""
    case "export":
      let secret = try inGroup().group.export(
        label: String(decoding: try bytes(0), as: UTF8.self), context: try bytes(1), count: 32)
      return secret.withUnsafeBytes { Hex.encode(Array($0)) }
    case "state":
      let member = try inGroup()
      let number = member.group.number
      let count = member.group.members.count
      return "\(number) \(count) \(Hex.encode(member.group.authenticator))"
    default:
      throw Misuse(
        description:
          "identity NAME SUITE, keypackage, create ID [EXTERNAL-SENDERS], join WELCOME [TREE], info, "
          + "external GROUP-INFO, add PACKAGE, remove LEAF, commit, propose, accepted, rejected, "
          + "encrypt DATA, receive MESSAGE, public yes|no, export LABEL CONTEXT, state")
    }
  }

  private var policy: MembersPolicy {
    MembersPolicy(now: Program.seconds, allowsExternalJoins: true, sendsPublicHandshakes: true)
  }

  private func makeKeyPackage() throws -> KeyPackageSecrets {
    guard let key else { throw Misuse(description: "identity comes first") }
    return try KeyPackageSecrets(
      key, credential: .basic(identity: name), notBefore: Program.seconds - 3600,
      notAfter: Program.seconds + 84 * 86_400)
  }

  private func stage(_ changes: [Proposal]) throws -> String {
    let commit = try inGroup().group.commit(changes)
    let texts = [commit.message, commit.welcome.map { MLSMessage($0) }]
      .compactMap { $0.map { Hex.encode($0.encoded) } }
    staged = consume commit
    return texts.joined(separator: " ")
  }

  private func receive(_ bytes: [UInt8]) throws -> String {
    switch try inGroup().group.receive(try MLSMessage(decoding: bytes)) {
    case .application(let data, _, let leaf, _): return "application \(leaf) \(Hex.encode(data))"
    case .proposal(let proposal, _): return "proposal \(proposal.type)"
    case .commit(let staged):
      try inGroup().group.merge(staged)
      return "commit"
    }
  }
}

final class Member {
  var group: Group
  init(_ group: consuming Group) { self.group = group }
}

extension Program {
  static var seconds: UInt64 { UInt64(Date().timeIntervalSince1970) }
}

enum Hex {
  static func encode(_ bytes: [UInt8]) -> String {
    let digits = Array("0123456789abcdef".utf8)
    return String(
      decoding: bytes.flatMap { [digits[Int($0 >> 4)], digits[Int($0 & 15)]] }, as: UTF8.self)
  }
  static func decode(_ text: String) -> [UInt8]? {
    if text == "-" { return [] }
    let values = text.utf8.map { Character(UnicodeScalar($0)).hexDigitValue }
    guard values.count % 2 == 0, !values.contains(nil) else { return nil }
    return stride(from: 0, to: values.count, by: 2).map {
      UInt8((values[$0] ?? 0) << 4 | (values[$0 + 1] ?? 0))
    }
  }
}
