import AgentBase
import BaseCrypto
import MLSCrypto

/// Stands for a sequence of pieces in a few kilobytes. Small pieces are hashed many at a time.
///
/// A large piece counts by its GMAC (NIST SP 800-38D), which is many times as fast as SHA-256. The key and the tags never leave
/// the process, so one nonce serves all pieces: two different pieces have one tag with a probability below 2^-110.
struct Transcript {
  private static let blockBytes = 2 << 10
  private(set) var count: Int64 = 0
  private var hash: [UInt8] = []
  private var unhashed: [UInt8] = []
  /// The key is drawn for the first large piece.
  private var key: Secret?

  /// Empties the transcript. The key stays, so that earlier copies remain comparable.
  mutating func restart() {
    count = 0
    hash = []
    unhashed = []
  }

  func matches(_ earlier: Transcript) -> Bool {
    count == earlier.count && hash == earlier.hash && unhashed == earlier.unhashed
  }

  mutating func add(_ piece: Piece) throws(CryptoFault) {
    let suite = CipherSuite.calls
    let length = UInt8(clamping: piece.data.count)
    let content: [UInt8] = length < .max ? piece.data : try tag(of: piece.data)
    count += 1
    unhashed.append(piece.form)
    unhashed.append(length)
    unhashed += content
    guard unhashed.count >= Self.blockBytes else { return }
    hash = suite.hash(hash + suite.hash(exchange(&unhashed, with: [])))
  }

  private mutating func tag(of data: [UInt8]) throws(CryptoFault) -> [UInt8] {
    let suite: CipherSuite = CipherSuite.calls
    let key: Secret = key ?? Secret.random(suite.keyBytes)
    self.key = key
    let nonce: [UInt8] = Array(repeating: 0, count: suite.nonceBytes)
    return try suite.seal(key, nonce: nonce, associated: data, [])
  }
}
