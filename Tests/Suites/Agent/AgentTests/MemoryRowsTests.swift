import AgentStore
import Base
import BaseCrypto
import Testing

@Suite("A store in memory")
struct MemoryRowsTests {
  @Test("Names are bytes in order, tables are apart, and a closed store refuses")
  func rows() throws {
    let store: AgentStore = try AgentStore()
    let names: [String] = ["a/\u{e9}", "a/e\u{301}", "a/gone", "b"]
    try store.write(names.map { .put(.peer, $0, Secret(Array($0.utf8))) })
    try store.write([.delete(.peer, "a/gone"), .put(.task, "a/task", Secret([1]))])
    #expect(try store.names(.peer, prefix: "a/").map(\.utf8.count) == [5, 4])
    #expect(try store.value(.peer, "b")?.equals([98]) == true)
    #expect(try store.value(.task, "b") == nil)
    store.end()
    #expect(throws: Fault.self) { try store.value(.peer, "b") }
    #expect(throws: Fault.self) { try store.write([.delete(.peer, "b")]) }
  }
}
