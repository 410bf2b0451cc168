import Testing

@Suite("The revisions of the queue protocol", .timeLimit(.minutes(10)))
struct QueueRevisions {
  /// Code may state its own revision in a message, but must not read one.
  private func readsRevision(_ line: Substring) -> Bool {
    if line.drop(while: \.isWhitespace).hasPrefix("//") { return false }
    return line.contains(".revision")
      || line.contains("queueRevision") && !line.contains("revision: Limits.queueRevision")
  }

  @Test("Only QueueWire.swift reads a revision")
  func onePlace() throws {
    let folders = [
      "Proto/CallRules", "Node/Queue", "Node/QueueHost", "Node/DataPlane/Queues", "Agent/Calls",
      "Agent/CallClient",
    ]
    #expect(folders.allSatisfy { Repository.exists($0) })
    let readers = try folders.flatMap { Repository.files(under: $0, suffix: ".swift") }
      .filter { try Repository.text($0).split(separator: "\n").contains(where: readsRevision) }
    #expect(readers == ["Proto/CallRules/QueueWire.swift"])
  }
}
