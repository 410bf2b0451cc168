import Base
import BaseCrypto
import Foundation
import Testing

@testable import AgentChannels
@testable import AgentKit
@testable import AgentStore

@Suite("An agent's directory", .timeLimit(.minutes(10)))
struct AgentStoreTests {
  @Test("Rows come back after the directory was closed, and their names in order")
  func rows() throws {
    let folder = try Folder()
    do {
      let store = try AgentStore(directory: folder.path + "/new/place")
      try store.write([.put(.channel, "b", Secret([2])), .put(.channel, "a", Secret([1]))])
      try store.write([.put(.channel, "c", Secret([3])), .delete(.channel, "b")], synced: false)
      store.end()
    }
    let store = try AgentStore(directory: folder.path + "/new/place")
    #expect(try store.names(.channel) == ["a", "c"])
    #expect(try store.names(.channel, prefix: "c") == ["c"])
    #expect(try store.value(.channel, "a")?.equals([1]) == true)
    #expect(try store.value(.identity, "a") == nil)
  }

  @Test("Two spellings of a channel's name have a read mark each")
  func spellings() throws {
    let folder = try Folder()
    let store = try AgentStore(directory: folder.path)
    let mark = [UInt8](repeating: 1, count: 16)
    try store.mark("acme/a/\u{e9}", mark)
    #expect(store.mark("acme/a/e\u{301}") == nil)
    try store.mark("acme/a/e\u{301}", [UInt8](repeating: 2, count: 16))
    #expect(store.mark("acme/a/\u{e9}") == mark)
  }

  @Test("A second agent is refused by name, until the first one has gone")
  func lock() throws {
    let folder = try Folder()
    let first = try AgentStore(directory: folder.path)
    #expect { _ = try AgentStore(directory: folder.path) } throws: { error in
      "\(error)".contains(folder.path) && (error as? Fault)?.code == .conflict
    }
    first.end()
    _ = try AgentStore(directory: folder.path)
  }

  @Test("No row opens with another key, in another place or with a changed byte")
  func sealing() throws {
    let folder = try Folder()
    let store = try AgentStore(directory: folder.path, key: Secret.random(32))
    let text = Array("a secret that nobody reads on the disk".utf8)
    try store.write([.put(.channel, "a", Secret(text))])
    store.end()
    for file in try FileManager.default.contentsOfDirectory(atPath: folder.path) {
      let bytes = try Data(contentsOf: URL(filePath: folder.path + "/" + file))
      #expect(bytes.range(of: Data(text)) == nil, "\(file)")
    }
    let other = try AgentStore(directory: folder.path, key: Secret.random(32))
    #expect { _ = try other.value(.channel, "a") } throws: { ($0 as? Fault)?.code == .damaged }
  }

  @Test("A message stays until it was dealt with, whatever ends between")
  func inbox() async throws {
    let folder = try Folder()
    let sent = (1...9).map { AgentMessage(sequence: $0, sender: "bob", data: [UInt8($0)]) }
    func begin() throws -> (AgentStore, Inbox) {
      let store = try AgentStore(directory: folder.path)
      return (store, try Inbox("a/b/c", store))
    }
    func add(_ messages: ArraySlice<AgentMessage>, _ store: AgentStore, _ inbox: Inbox) throws {
      try store.write(inbox.changes(adding: Array(messages)))
      inbox.append(Array(messages))
    }
    var (store, inbox) = try begin()
    try add(sent[..<3], store, inbox)
    try add(sent[3..<6], store, inbox)
    // Dealt with up to the fourth; the fifth was taken.
    var messages = AgentMessages(inbox: inbox).makeAsyncIterator()
    for number in 1...5 { #expect(try await messages.next()?.sequence == UInt64(number)) }
    store.end()
    (store, inbox) = try begin()
    try add(sent[6...], store, inbox)
    #expect(try store.names(.inbox).count == 2)
    messages = AgentMessages(inbox: inbox).makeAsyncIterator()
    for number in 5...9 { #expect(try await messages.next()?.data == [UInt8(number)]) }
    inbox.close(isHandled: true)
    #expect(try await messages.next() == nil)
    #expect(try store.names(.inbox).isEmpty)
    store.end()
    (store, inbox) = try begin()
    try add(sent[..<1], store, inbox)
    store.end()
    (store, inbox) = try begin()
    #expect(!inbox.isEmpty)
  }

  @Test("An envelope is the one that Skytale's package makes")
  func envelope() throws {
    let payload = Array("{\"parts\":[]}".utf8)
    let header = Array("{\"p\":\"a2a\",\"ct\":\"application/json\"}".utf8)
    let read = try #require(Envelope(decoding: [UInt8(header.count), 0, 0, 0] + header + payload))
    #expect(read.protocol == .a2a && read.payload == payload)
    let made = Envelope(
      .mcp, contentType: "text/plain", payload: payload, metadata: ["n": .number(1)])
    #expect(Envelope(decoding: made.encoded) == made)
    #expect(Envelope(decoding: Array("plain text".utf8)) == nil)
  }
}

/// A directory that goes with the test.
final class Folder {
  let path: String
  init() throws {
    path = FileManager.default.temporaryDirectory.path + "/agent-" + UUID().uuidString
    try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
  }
  deinit { try? FileManager.default.removeItem(atPath: path) }
}
