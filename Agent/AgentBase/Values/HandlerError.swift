import Base

/// A handler throws it to fail its call with data. The caller finds it, or the type of any other error, in
/// `AgentError.handlerError`.
public struct HandlerError: Error, Sendable, Equatable, CustomStringConvertible {
  /// The caller gets the first 8 KiB.
  public var text: String
  /// The name of the error's type. Empty from a worker of 0.2.0.
  public var type: String
  /// A JSON value. One of more than 64 KiB is left out, and the text says so.
  public var json: String?

  public init(_ text: String, type: String = "HandlerError", json: String? = nil) {
    self.text = text
    self.type = type
    self.json = json
  }

  public var description: String { text }
}

/// A handler throws it to have its call attempted again.
public struct Retry: Error {
  /// At most 7 days; nil: after the backoff.
  public var after: Duration?
  /// Whether the attempt counts against `ServeOptions.attempts`.
  public var counts: Bool
  /// No call of the skill starts during `after`, which is required, or for an hour if that is less.
  public var pauseSkill: Bool

  public init(after: Duration? = nil, counts: Bool = true, pauseSkill: Bool = false) {
    self.after = after
    self.counts = counts
    self.pauseSkill = pauseSkill
  }
}

// A failure's piece has a code, a space and the text. The code of a handler's error is `call_failed;TYPE;JSON`, both in Base64.
// `invalid_request` may have these parts too.
// A caller of 0.2.0 reads any code that it does not know as `call_failed`, so its text stays clean.

extension Piece {
  package init(failure text: String, code: String) {
    let data = Array("\(code) ".utf8) + text.utf8.prefix(AgentLimits.failureBytes)
    self.init(form: Piece.failure, data: data, isLast: true)
  }

  package init(failure error: HandlerError, code: String = "call_failed") {
    var text = error.text
    var json = error.json ?? ""
    if json.utf8.count > AgentLimits.failureDataBytes {
      text += " (the error's data is left out: it exceeds \(AgentLimits.failureDataBytes) bytes)"
      json = ""
    }
    let type = StandardBase64.encode(Array(error.type.utf8.prefix(AgentLimits.failureTypeBytes)))
    self.init(failure: text, code: "\(code);\(type);\(StandardBase64.encode(Array(json.utf8)))")
  }

  package var isFailure: Bool { form & Piece.kindBits == Piece.failure }
  /// The code that the caller's error will have; empty: the piece is no failure.
  package var failureCode: String { isFailure ? AgentError.code(ofFailure: data) : "" }
}

extension AgentError {
  /// Returns the code for an error that the relay has sent. The relay cannot use the codes that stand for a worker's sealed word.
  package static func code(fromRelay code: String) -> String {
    let isPlain = code.utf8.allSatisfy { $0 == UInt8(ascii: "_") || (0x61...0x7a).contains($0) }
    let sealed = ["call_failed", "unverified_caller", "invalid_request", "invalid_result"]
    return isPlain && !sealed.contains(code) ? code : "internal"
  }

  fileprivate static func code(ofFailure data: [UInt8]) -> String {
    let code = String(decoding: data.prefix { !" ;".utf8.contains($0) }, as: UTF8.self)
    let isKnown = ["unverified_caller", "too_large", "invalid_request"].contains(code)
    return isKnown ? code : "call_failed"
  }

  /// Reads the data of a failure's piece.
  package init(failure: [UInt8], of skill: SkillAddress) {
    let head = failure.prefix { $0 != UInt8(ascii: " ") }
    let text = String(
      decoding: failure.dropFirst(head.count + 1).prefix(AgentLimits.failureBytes), as: UTF8.self)
    let known = Self.code(ofFailure: failure)
    let verb = known == "invalid_request" ? "has refused the request" : "has failed"
    self.init(known == "unverified_caller" ? .auth : .runtime, known, "\(skill) \(verb): \(text)")
    guard known == "call_failed" || known == "invalid_request" else { return }
    let parts = head.split(
      separator: UInt8(ascii: ";"), maxSplits: 3, omittingEmptySubsequences: false)
    func part(_ index: Int) -> String? {
      guard index < parts.count,
        let bytes = StandardBase64.decode(String(decoding: parts[index], as: UTF8.self)),
        !bytes.isEmpty
      else { return nil }
      return String(decoding: bytes, as: UTF8.self)
    }
    handlerError = HandlerError(text, type: part(1) ?? "", json: part(2))
  }
}
