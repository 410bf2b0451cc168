import AgentKit
import Foundation

let environment = ProcessInfo.processInfo.environment
let home = environment["HOME"] ?? NSHomeDirectory()
let room = "acme/examples/swift"

func agent(_ name: String) throws -> Agent {
  try Agent(
    AgentSettings(
      relay: environment["SKYTALE_RELAY"] ?? "http://127.0.0.1:5000",
      api: environment["SKYTALE_API_URL"] ?? "http://127.0.0.1:8080",
      apiKey: environment["SKYTALE_API_KEY"], identity: name,
      directory: home + "/.local/state/posthouse/agents/swift-" + name))
}

let alice = try agent("alice")
let mine = try await alice.create(room)
let bob = try agent("bob")
let theirs = try await bob.join(room, token: try await mine.invite())

try await mine.send(Array("Hello Bob".utf8))
for try await message in theirs.messages {
  print("bob reads:", String(decoding: message.data, as: UTF8.self), "from", message.sender)
  break
}
await bob.close()
await alice.close()
