import FoundationEssentials
import Json
import JsonSchema
import Testing

/// A checkout of json-schema-org/JSON-Schema-Test-Suite beside the project.
private enum OfficialSuite {
  static let folder = ProcessInfo.processInfo.environment["POSTHOUSE_JSON_SCHEMA_SUITE"] ?? ""

  /// The optional files for behaviour that the check does not have: assertions of content, and draft 4's `1.0`.
  static let excluded = ["content.json", "zeroTerminatedFloats.json"]

  static func groups(of draft: String) throws -> [JsonValue] {
    let base = "\(folder)/tests/\(draft)/"
    let optional = try FileManager.default.contentsOfDirectory(atPath: base + "optional")
    let files =
      try FileManager.default.contentsOfDirectory(atPath: base)
      + optional.filter { !excluded.contains($0) }.map { "optional/" + $0 }
    return try files.filter { $0.hasSuffix(".json") }.flatMap {
      try JsonReader.read(Array(Data(contentsOf: URL(filePath: base + $0))), within: .exact).items
    }
  }
}

@Suite(
  .enabled(
    if: !OfficialSuite.folder.isEmpty,
    "SKIPPED: needs POSTHOUSE_JSON_SCHEMA_SUITE, a checkout of the JSON Schema test suite"))
struct JsonSchemaSuiteTests {
  @Test(
    "Each case of the official suite passes, or its schema is refused for a documented reason",
    arguments: [
      ("draft2020-12", "draft/2020-12", 1403), ("draft2019-09", "draft/2019-09", 1336),
      ("draft7", "draft-07", 1006), ("draft6", "draft-06", 918), ("draft4", "draft-04", 696),
    ])
  func cases(draft: String, dialect: String, leastPassed: Int) throws {
    var passed = 0
    var refused = 0
    for group in try OfficialSuite.groups(of: draft) {
      let name = group["description"]?.text ?? ""
      let cases = try #require(group["tests"]).items
      var document = try #require(group["schema"])
      if case .object(let members) = document, document["$schema"] == nil {
        let uri = JsonValue.string("http://json-schema.org/\(dialect)/schema#")
        document = .object(members + [("$schema", uri)])
      }
      do throws(SchemaError) {
        let schema = try JsonSchema(String(decoding: document.bytes, as: UTF8.self))
        for one in cases {
          let fits = schema.check(one["data"]?.bytes ?? []) == nil
          #expect(.bool(fits) == one["valid"], "\(name): \(one["description"]?.text ?? "")")
          passed += 1
        }
      } catch {
        let reasons = [
          "refers to another document", "names an unknown dialect", "is not supported",
        ]
        #expect(reasons.contains { error.reason.hasPrefix($0) }, "\(name): \(error)")
        refused += cases.count
      }
    }
    #expect(passed >= leastPassed, "the schemas of \(refused) cases are refused")
  }
}
