internal import AgentKit
internal import PortWire

extension Agent {
  /// Runs the method `search`.
  func search(by fields: CallFields) async throws(AgentError) -> Answer {
    let page = try await search(
      fields.optional("words") ?? "", pattern: fields.optional("pattern"),
      tags: fields.optionalStrings("tags"), tenant: fields.optional("tenant"),
      limit: fields.integer("limit") ?? 0, pageToken: fields.optional("page_token"),
      includesRegistry: fields.optionalFlag("include_registry") ?? false,
      timeout: fields.givenTimeout)
    return Answer(json: page.json)
  }

  /// Runs the method `describe`.
  func describe(by fields: CallFields) async throws(AgentError) -> Answer {
    Answer(json: try await describe(fields.required("name"), timeout: fields.givenTimeout).json)
  }
}
