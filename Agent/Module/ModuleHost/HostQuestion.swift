internal import CModuleHost
package import Json

/// The host's reason for not answering a question.
package struct HostFailure: Error {
  /// A name of POSIX, such as `ENOENT`.
  package let code: String
  package let text: String
}

/// The questions that the host answers within a turn, which mostly concern files.
package enum HostQuestion {
  @discardableResult
  package static func ask(_ operation: String, _ fields: [JsonMember] = [], data: [UInt8] = [])
    throws(HostFailure) -> [UInt8]
  {
    let json: [UInt8] = JsonValue.object([("op", .string(operation))] + fields).bytes
    let count: Int = host_ask(json, json.count, data, data.count)
    if count == 0 { return [] }
    var answer = [UInt8](repeating: 0, count: abs(count))
    host_answer(&answer)
    if count > 0 { return answer }
    let failure = JsonValue(parsing: answer)
    throw HostFailure(code: failure?["code"]?.text ?? "EIO", text: failure?["text"]?.text ?? "")
  }
}
