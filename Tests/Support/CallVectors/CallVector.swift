import AgentBase
import Base
import ChannelMessages
import Json

/// An object in docs/specification/vectors.json. An absent member reads as empty.
struct CallVector {
  let json: JsonValue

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

  func find(_ name: String, in section: String) throws(Mismatch) -> CallVector {
    try unwrap(list(section).first { $0.text("name") == name })
  }

  func expectOpened(_ pieces: [Piece]) throws(Mismatch) {
    try expect(pieces.map { Int64($0.form) } == list("opened").map { $0.number("form") })
    try expect(pieces.map { $0.data } == list("opened").map { $0["data"] })
    try expect(pieces.firstIndex { $0.isLast } == pieces.count - 1)
  }

  /// Expects the body to throw the vector's error, or to return if the vector has none.
  func outcome<Value>(of body: () throws(AgentError) -> Value) throws(Mismatch) -> Value? {
    switch Result(catching: body) {
    case .success(let value):
      try expect(text("error").isEmpty)
      return value
    case .failure(let error):
      try expect(error.code == text("error"))
      return nil
    }
  }
}
