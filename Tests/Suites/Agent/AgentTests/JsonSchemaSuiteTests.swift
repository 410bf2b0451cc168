import FoundationEssentials
import Json
import JsonSchema
import Testing

/// The cases of json-schema-org/JSON-Schema-Test-Suite in Tests/Support/vectors.
///
/// At the suite's commit 44401e0c, so many cases pass, and so many have a schema that is refused: 1,403 and 58 of draft
/// 2020-12, 1,336 and 81 of 2019-09, 1,006 and 29 of draft 7, 918 and 27 of draft 6, and 696 and 21 of draft 4.
private enum OfficialSuite {
  static func groups(of draft: String) throws -> [JsonValue] {
    let tests = (0..<4).reduce(URL(filePath: #filePath)) { url, _ in url.deletingLastPathComponent()
    }
    let data = try Data(
      contentsOf: tests.appending(path: "Support/vectors/json-schema/\(draft).json"))
    return try JsonReader.read(Array(data), within: .exact).items.flatMap(\.items)
  }
}

@Suite struct JsonSchemaSuiteTests {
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
