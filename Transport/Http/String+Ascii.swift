func asciiLowercase(_ byte: UInt8) -> UInt8 { (0x41...0x5a).contains(byte) ? byte | 0x20 : byte }

extension String {
  var lowercasedAscii: String { String(decoding: utf8.map(asciiLowercase), as: UTF8.self) }
}
