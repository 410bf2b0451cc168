import BaseCrypto
import Glibc
import MLSCrypto
import Testing

@Suite("A shared cipher context", .timeLimit(.minutes(5)))
struct SharedContextTests {
  private static let suites: [CipherSuite] = CipherSuite.allCases

  private struct Sample {
    let suite: CipherSuite
    let key: Secret
    let nonce: [UInt8]
    let plain: [UInt8]

    init(_ suite: CipherSuite, bytes: Int) {
      self.suite = suite
      key = .random(suite.keyBytes)
      nonce = Random.bytes(suite.nonceBytes)
      plain = Random.bytes(bytes)
    }

    func seal() -> [UInt8]? { try? suite.seal(key, nonce: nonce, associated: [7], plain) }

    func open(_ sealed: [UInt8]) -> [UInt8]? {
      try? suite.openPayload(key, nonce: nonce, associated: [7], sealed[...])
    }
  }

  @Test("Nothing of one run affects the next: not its key, its cipher or its failure")
  func independentRuns() throws {
    let samples: [Sample] = Self.suites.flatMap { suite in
      [33, 0, 1_000].map { Sample(suite, bytes: $0) }
    }
    let alone: [[UInt8]] = try samples.map { try #require($0.seal()) }
    CipherSuite.sharingOneContext {
      for (index, sample) in samples.enumerated() {
        #expect(sample.seal() == alone[index])
        #expect(sample.open(alone[(index + 1) % alone.count]) == nil)
        CipherSuite.sharingOneContext { #expect(sample.seal() == alone[index]) }
        #expect(sample.open(alone[index]) == sample.plain)
      }
    }
    #expect(samples[0].seal() == alone[0])
  }

  @Test("The key is in the context during the work, and nowhere afterwards")
  func wipedKey() async {
    // A process of its own has little memory to search.
    await #expect(processExitsWith: .success) {
      let sample = Sample(.x25519ChaChaEd25519, bytes: 100)
      let before: Set<Int> = try Self.places(of: sample.key)
      var during: Set<Int> = []
      CipherSuite.sharingOneContext {
        _ = sample.seal()
        during = (try? Self.places(of: sample.key)) ?? []
      }
      #expect(!during.isSubset(of: before))
      #expect(try Self.places(of: sample.key).isSubset(of: before))
    }
  }

  /// Returns the key's addresses in writable memory, but for this thread's stack and the shadows of sanitizers.
  private static func places(of key: Secret) throws -> Set<Int> {
    let maps = try #require(fopen("/proc/self/maps", "r"))
    defer { fclose(maps) }
    var marker: Int = 0
    let stack: Int = withUnsafeMutablePointer(to: &marker) { Int(bitPattern: $0) }
    var line = [CChar](repeating: 0, count: 4_096)
    var found: Set<Int> = []
    while fgets(&line, 4_096, maps) != nil {
      let text = String(decoding: line.prefix { $0 != 0 }.map { UInt8($0) }, as: UTF8.self)
      let words: [Substring] = text.split { $0 == " " || $0 == "-" }
      guard words[2] == "rw", let start = Int(words[0], radix: 16),
        let end = Int(words[1], radix: 16), end - start <= 1 << 28, !(start..<end).contains(stack)
      else { continue }
      key.withUnsafeBytes { key in
        // The comparison is by words, so that the search itself leaves no copy of the key.
        let wanted = key.bindMemory(to: UInt64.self)
        for address in stride(from: start, through: end - key.count, by: 8) {
          let place = UnsafePointer<UInt64>(bitPattern: address)!
          if place[0] == wanted[0], place[1] == wanted[1] { found.insert(address) }
        }
      }
    }
    return found
  }
}
