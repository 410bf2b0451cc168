import Testing

@testable import Operations

@Suite("The addresses of a new credential")
struct EntryPointTests {
  /// An address begins with the letter of its region, and ends in `!` if its node is down.
  @Test(
    "They cover every region, and prefer nodes that are up",
    arguments: [
      ("a1 a2 a3", "a1 a2 a3"), ("a1 a2 a3 a4 a5 a6 b1 c1", "a1 b1 c1 a2 a3"),
      ("a1 a2 b1 c1 d1 e1 f1 g1", "a1 b1 c1 d1 e1 f1 g1"), ("a1! a2 b1!", "a2 b1! a1!"),
      ("a1 a1 a1", "a1"),
    ])
  func choice(listed: String, chosen: String) {
    let all: [EntryPoint] = listed.split(separator: " ").map {
      EntryPoint(address: String($0), region: String($0.prefix(1)), isAvailable: $0.last != "!")
    }
    #expect(EntryPoint.acrossRegions(all).map(\.address).joined(separator: " ") == chosen)
  }
}
