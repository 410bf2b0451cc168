import AgentBase
import Base
import Http
import Loop
import RelayAccess
import Seeded

/// The texts in an agent's settings and in a relay's answers: encoded bytes, names, addresses and CAs.
struct EncodingTarget: FuzzTarget {
  static let name = "encodings"
  static let wantedShare = 50_000
  let corpus: [[UInt8]]
  let words: [[UInt8]] = [
    "=", "-", "_", "+", "/", "A", "z", "::", "[", "%", "@", "\u{301}", "65536", "4294967296",
  ].map { Array($0.utf8) }

  init() {
    let encoded: [String] = [0, 1, 2, 3, 4, 5, 16, 33].flatMap { (count: Int) in
      let bytes: [UInt8] = (0..<count).map { UInt8(truncatingIfNeeded: $0 * 37) }
      return [
        Text.hex(bytes), Text.base32(bytes), Text.base64url(bytes), StandardBase64.encode(bytes),
      ]
    }
    let others: [String] = [
      "https://relay.example:443/a%20b", "http://[::ffff:127.0.0.1]:80", "http://a:b@proxy:3128",
      "acme/echo@eu.example",
      "acme/echo/eu", "-----BEGIN CERTIFICATE-----\nMAkwADAAAwMAAQI=\n-----END CERTIFICATE-----\n",
    ]
    let der: [UInt8] = [0x30, 0x84, 0, 0, 0, 9, 0x30, 0, 0x30, 0, 3, 3, 0, 1, 2]
    corpus = (encoded + others).map { Array($0.utf8) } + [der]
  }

  mutating func run(_ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom)
    throws(Finding) -> Bool
  {
    let text = String(decoding: input, as: UTF8.self)
    let pem =
      "-----BEGIN CERTIFICATE-----\n\(StandardBase64.encode(Array(input)))\n-----END CERTIFICATE-----"
    _ = try? PinnedCAs.pem(random.oneIn(2) ? pem : text).certificates()
    _ = try? ServiceAddress(text)
    _ = try? HttpProxy(text)
    _ = try? SkillAddress(checking: text)
    _ = QueueName(queueOrLane: text)
    _ = WebAddress(text)
    _ = SavedText.utf8(Array(input))
    try check(
      Text.percentDecode(Text.urlComponent(text)) == text, "percent-encoding changes \(text)")
    var accepted = false
    if let bytes = Text.hexDecode(text) {
      accepted = true
      try check(Text.hex(bytes) == text.lowercased(), "hex \(text)")
    }
    if let bytes = Text.base32Decode(text) {
      accepted = true
      try check(Text.base32(bytes) == text, "a second base32 form: \(text)")
    }
    if let bytes = Text.base64urlDecode(text) {
      accepted = true
      try check(Text.base64url(bytes) == text, "a second base64url form: \(text)")
    }
    if let bytes = StandardBase64.decode(text) {
      accepted = true
      try check(StandardBase64.encode(bytes) == text, "a second base64 form: \(text)")
    }
    return accepted
  }
}
