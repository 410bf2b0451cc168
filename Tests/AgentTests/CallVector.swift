import AgentBase
import Base
import BaseCrypto
import ChannelMessages
import Codec
import Credentials
import FoundationEssentials
import Json
import Testing

import class Report.Lock

@testable import CallCrypto

/// An object in docs/specification/vectors.json. An absent member reads as empty.
struct CallVector: CustomTestStringConvertible {
  private static let file: CallVector = {
    let repository = #filePath.dropLast("Tests/AgentTests/CallVector.swift".count)
    let data = FileManager.default.contents(atPath: repository + "docs/specification/vectors.json")
    return CallVector(json: JsonValue(parsing: Array(data!))!)
  }()
  static let now = file.number("now")
  static let skill = try! SkillAddress(checking: file.text("queue"))

  let json: JsonValue

  static var sectionNames: [String] {
    guard case .object(let members) = file.json else { return [] }
    return members.filter { !$0.value.items.isEmpty }.map(\.name)
  }

  static func section(_ name: String) -> [CallVector] { file.list(name) }

  static func find(_ name: String, in section: String) throws -> CallVector {
    try #require(file.list(section).first { $0.text("name") == name })
  }

  var testDescription: String { text("name") }
  var bytes: [UInt8] { Text.hexDecode(json.text ?? "")! }

  subscript(_ name: String) -> [UInt8] { member(name).bytes }
  func member(_ name: String) -> CallVector { CallVector(json: json[name] ?? .array([])) }
  func text(_ name: String) -> String { json[name]?.text ?? "" }
  func number(_ name: String) -> Int64 { json[name]?.whole ?? 0 }
  func list(_ name: String) -> [CallVector] { member(name).json.items.map(CallVector.init) }

  var sealedPieces: [QueuePiece] {
    list("pieces").enumerated().map { index, piece in
      QueuePiece(index: UInt32(index), data: piece["data"], last: piece.json["last"] == .bool(true))
    }
  }

  func expectOpened(_ pieces: [Piece]) {
    #expect(pieces.map { Int64($0.form) } == list("opened").map { $0.number("form") })
    #expect(pieces.map(\.data) == list("opened").map { $0["data"] })
    #expect(pieces.firstIndex(where: \.isLast) == pieces.count - 1)
  }

  /// Expects the body to throw the vector's error, or nothing if the vector has none.
  func expectOutcome(of body: () throws -> Void) throws {
    var code = ""
    do {
      try body()
    } catch let error as AgentError {
      code = error.code
    } catch let fault as Fault {
      code = fault.code.rawValue
    }
    #expect(code == text("error"))
  }
}

/// A new process of one of the vectors' agents.
struct VectorAgent {
  private final class Store: HostStore {
    private let values = Lock<[String: Secret]>([:])

    func secret(in row: String) -> Secret? { values.withLock { $0[row] } }
    func set(_ row: String, secret value: Secret?) { values.withLock { $0[row] = value } }

    func rows(under prefix: String) -> [String] {
      let names = values.withLock { $0.keys.sorted() }
      return names.filter { $0.hasPrefix(prefix) }.map { String($0.dropFirst(prefix.count)) }
    }
  }

  let name: String
  let settings: CallSettings
  let secrets: SkillSecrets
  let trust: SkillTrust

  init(_ name: String) throws {
    let vector = try CallVector.find(name, in: "agents")
    var settings = CallSettings(identity: vector.text("agent"), workerName: name)
    settings.skillSecret = vector.json["skill_secret"]?.text
    settings.credential = try vector.json["credential"]?.text.map(AgentCredential.init(parsing:))
    let store = Store()
    self.name = name
    self.settings = settings
    secrets = SkillSecrets(settings, store)
    trust = SkillTrust(settings, store)
  }

  /// Returns the keyring of a worker whose main queue and lane have shown it its own key.
  func keyring(lane: String? = nil) throws -> QueueKeyring {
    let vector = try CallVector.find(name, in: "queue_keys")
    let config = QueueConfig(
      identity: vector["identity"], keys: [try QueueKey(decoding: vector["key"])])
    var keyring = try QueueKeyring(CallVector.skill.queue, settings, secrets, trust.roots)
    #expect(keyring.identity == config.identity)
    _ = keyring.receive(config)
    if let lane { _ = keyring.receive(config, ofLane: lane) }
    return keyring
  }
}
