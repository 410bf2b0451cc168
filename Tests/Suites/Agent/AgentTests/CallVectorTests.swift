import CallVectors
import FoundationEssentials
import Testing

/// The product agrees with each test vector of the specification.
struct CallVectorTests {
  private static var checks: VectorChecks {
    let repository = #filePath.dropLast("Tests/Suites/Agent/AgentTests/CallVectorTests.swift".count)
    let data = FileManager.default.contents(atPath: repository + "docs/specification/vectors.json")
    return VectorChecks(Array(data!))!
  }

  @Test func theFileHasAllSections() { #expect(Self.checks.sections.count == 16) }

  @Test(arguments: checks.sections)
  func eachVectorHolds(_ section: String) { #expect(Self.checks.failures(in: section) == []) }
}
