import Accounts
import ChannelMessages
package import Http
import HttpApi
import Json
package import NodeCore

extension CatalogueApi: SkillRoutes {
  package func search(
    _ request: HttpRequest, on loop: EventLoop, _ reply: @escaping (Result<[UInt8], Fault>) -> Void
  ) {
    search(
      { [text = request.query] () throws(Fault) in try CatalogueQuery(parameters: text) },
      by: Presented(from: request.peer, field: request.header), on: loop,
      encode: { SkillJson.page($0).bytes }, reply)
  }

  package func describe(
    _ name: String, _ request: HttpRequest, on loop: EventLoop,
    _ reply: @escaping (Result<[UInt8], Fault>) -> Void
  ) {
    describe(
      { name }, by: Presented(from: request.peer, field: request.header), on: loop,
      encode: { SkillJson.details($0).bytes }, reply)
  }
}

extension CatalogueQuery {
  /// Reads the query of `GET /v1/skills`. Throws `bad_request`.
  init(parameters text: String) throws(Fault) {
    let query = try ApiQuery(text)
    self.init(
      words: query["q"] ?? "", pattern: query["pattern"] ?? "", tenant: query["tenant"] ?? "",
      pageToken: query["page_token"] ?? "", trusted: query.all("trusted"))
    if query["limit"] != nil { limit = UInt32(try query.limit()) }
    for tag in query.all("tag") {
      let parts = tag.utf8
        .split(separator: UInt8(ascii: "="), maxSplits: 1, omittingEmptySubsequences: false)
        .map { String(decoding: $0, as: UTF8.self) }
      guard parts.count == 2, tags[parts[0], default: parts[1]] == parts[1] else {
        throw Fault(.badRequest, "`tag` is KEY=VALUE, with one value for each key")
      }
      tags[parts[0]] = parts[1]
    }
  }
}
