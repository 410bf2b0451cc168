internal import Base
package import Json

/// The error that ends a command, with the code of a node or of an agent.
package struct ShownError {
  let code: String
  var message: String
  /// nil: the message says all that is known.
  let remedy: String?
  /// Further members of the error's JSON.
  let details: [JsonMember]
  /// The id of the skill's call that has failed.
  package var callID: String?

  package init(code: String, message: String, remedy: String?, details: [JsonMember] = []) {
    self.code = code
    self.message = message
    self.remedy = remedy
    self.details = details
  }

  init(_ fault: Fault, remedy: String?) {
    self.init(code: fault.code.rawValue, message: fault.description, remedy: remedy)
  }

  var exit: ExitCode {
    if let fault = FaultCode(rawValue: code) { return ExitCode(fault) }
    return AgentCode(rawValue: code).map(ExitCode.init(ofAgent:)) ?? .failed
  }

  var json: JsonValue {
    let row = CatalogueRow.all.first { $0.code == code }
    var members: [JsonMember] = [
      ("code", .string(code)), ("message", .string(message)),
      ("advice", .string(remedy ?? row?.advice ?? "")),
      ("retriable", .bool(row?.isRetriable ?? false)), ("exit", .count(exit.rawValue)),
    ]
    if let callID { members.append(("call_id", .string(callID))) }
    return .object([("error", .object(members + details))])
  }
}
