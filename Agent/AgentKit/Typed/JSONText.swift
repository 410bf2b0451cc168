internal import Json

/// A question, an answer or another value that is JSON text already. Unless it is inside another value, it is sent as it is.
public struct JSONText: Encodable, Sendable, Equatable {
  public var text: String

  public init(_ text: String) { self.text = text }

  public func encode(to encoder: any Encoder) throws {
    try payload().decode(JSONValue.self).encode(to: encoder)
  }

  func payload() throws(AgentError) -> Payload {
    let payload: Payload = Payload(json: text)
    do {
      _ = try JsonReader.read(payload.data, within: .ofValues)
    } catch {
      throw AgentError(.runtime, "bad_request", "the text is not JSON: \(error)")
    }
    return payload
  }
}

extension JsonBounds {
  /// The bounds of a program's values, which equal those of a schema's check.
  static let ofValues: JsonBounds = JsonBounds(depth: 128, values: 4_000_000, keepsDigits: true)
}
