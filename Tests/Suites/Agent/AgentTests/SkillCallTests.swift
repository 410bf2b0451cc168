import AgentTesting
import Base
import BaseCrypto
import ChannelMessages
import MLSCrypto
import Testing

@testable import AgentChannels
@testable import AgentKit
@testable import CallCrypto

/// With other tests, this suite proves the following. The relay cannot alter payloads, replace a pin or pose as a verified
/// caller.
@Suite("Calls of skills", .timeLimit(.minutes(10)))
struct SkillCallTests {
  @Test("A worker answers, streams, retries and fails; a large request arrives whole")
  func calls() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    let known = relay.settings("caller")
    let located = try await AgentSettings.locate(
      known.api, apiKey: known.apiKey, identity: "caller", directory: known.directory)
    #expect(located.relay == known.relay)
    let worker = try Agent(relay.settings("worker"))
    let caller = try Agent(located)
    let serving = Task {
      try await worker.serve("work") { call in
        let input = try await call.input()
        guard input.kind == .text else { return input }
        if input.text == "fail" { throw AgentError(.runtime, "own", "as asked") }
        if call.attempt == 1 { throw Retry(after: .milliseconds(1)) }
        for word in [call.caller.name, call.caller.fingerprint, call.trace.traceparent] {
          try await call.yield(Payload(text: word))
        }
        return nil
      }
    }
    let large = Payload((0..<6 << 20).map { UInt8($0 % 251) })
    #expect(try await caller.call("work", large) == large)
    var parts: [String] = []
    let options = CallOptions(trace: TraceContext(traceparent: "00-1"))
    for try await part in try await caller.stream("acme/work", Payload(text: "who"), options) {
      parts.append(part.text)
    }
    #expect(parts == ["caller", caller.fingerprint, "00-1"])
    let failure = await #expect(throws: AgentError.self) {
      try await caller.call("work", Payload(text: "fail"))
    }
    #expect(failure?.code == "call_failed" && failure?.text.contains("as asked") == true)
    await worker.close()
    try await serving.value
    await caller.close()
  }

  @Test("Pieces that are dropped, reordered, cut short or mixed from two attempts do not open")
  func chain() throws {
    let fresh = PieceChain(key: .random(16), id: Random.bytes(16))
    func attempt() throws -> [[UInt8]] {
      var chain = fresh
      return try (0..<3).map { try chain.seal(Piece(form: 1, data: [UInt8($0)], isLast: $0 == 2)) }
    }
    func opens(_ pieces: [[UInt8]]) -> Bool {
      var chain = fresh
      return pieces.indices.allSatisfy {
        (try? chain.open(pieces[$0][...], isLast: $0 == pieces.count - 1)) != nil
      }
    }
    let a = try attempt()
    let b = try attempt()
    #expect(opens(a) && opens(b))
    for wrong in [[a[0], a[2]], [a[1], a[0], a[2]], [a[0], a[1]], [a[0], b[1], b[2]]] {
      #expect(!opens(wrong))
    }
  }

  @Test("A queue's key is bound to its queue, and a session to the caller that signed it")
  func keys() throws {
    let queue = QueueName("acme/a")!
    let other = QueueName("acme/b")!
    let secret = try QueueSecret(.random(32), of: queue)
    var key = try secret.makeKey(number: 1, at: 0)
    #expect(
      key.isSigned(by: secret.identity.publicKey, for: queue)
        && !key.isSigned(by: secret.identity.publicKey, for: other))
    let signer = try SignatureKey.generate(ChannelEngine.suite)
    let own = try CallSession(to: key, of: queue, by: "a", signer)
    let copied = try CallSession(to: key, of: queue, by: "a", signer)
    var opened = try CallSession(own.encapsulated, keyID: key.id, secret.unwrap(key), of: queue)
    var renamed = own.head
    renamed.agent = "b"
    try opened.admit(own.head, agreement: secret.agreement)
    #expect(throws: CryptoFault.self) { try opened.admit(renamed, agreement: secret.agreement) }
    opened = try CallSession(own.encapsulated, keyID: key.id, secret.unwrap(key), of: queue)
    #expect(throws: CryptoFault.self) { try opened.admit(copied.head, agreement: secret.agreement) }
    key.publicKey[0] ^= 1
    #expect(!key.isSigned(by: secret.identity.publicKey, for: queue))
    #expect(throws: CryptoFault.self) { try secret.unwrap(key) }
  }
}
