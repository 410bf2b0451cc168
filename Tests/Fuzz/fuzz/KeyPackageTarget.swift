import Base
import Codec
import Seeded

/// Key packages of strangers: every field lies within the bytes, and the head of an MLSMessage changes nothing of it.
struct KeyPackageTarget: FuzzTarget {
  static let name = "mls-key-package"
  static let wantedShare = 20_000
  let corpus: [[UInt8]]
  let words: [[UInt8]] = [
    [0, 1, 0, 5], [0, 1, 0, 5, 0, 1], [0, 10, 0], [0x40, 0x40], [0x80, 0, 0x40, 0], [0xc0],
  ]

  init() {
    func vector(_ count: Int, _ fill: UInt8) -> [UInt8] {
      let bytes = [UInt8](repeating: fill, count: count)
      return (count < 64 ? [UInt8(count)] : [0x40 | UInt8(count >> 8), UInt8(count & 255)]) + bytes
    }
    var made: [[UInt8]] = []
    for suite in 1...7 as ClosedRange<UInt8> {
      let keyBytes = [32, 65, 32, 56, 133, 56, 97][Int(suite) - 1]
      for extensions in [[0], [3, 0, 10, 0]] as [[UInt8]] {
        let bare =
          [0, 1, 0, suite] + vector(keyBytes, 1) + vector(keyBytes, 2) + vector(keyBytes, 3)
          + [0, 1] + vector(Int(suite) * 20, 0x61) + [2, 0, 1, 4, 0, 1, 0, 2, 0, 0, 2, 0, 1, 1]
          + bigEndianBytes(UInt64(5)) + bigEndianBytes(UInt64(9)) + [0] + vector(64, 8) + extensions
          + vector(64, 9)
        made += [bare, [0, 1, 0, 5] + bare]
      }
    }
    corpus = made
  }

  mutating func run(
    _ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom
  ) throws(Finding) -> Bool {
    let bytes = Array(input)
    guard let read = MLSKeyPackage.read(bytes) else {
      try check(!corpus.contains(bytes), "a good key package was refused")
      return false
    }
    try check(
      !read.initKey.isEmpty && read.initKey.count + (read.identity?.count ?? 0) < bytes.count,
      "fields longer than the package")
    let other = read.isFramed ? Array(bytes[4...]) : [0, 1, 0, 5] + bytes
    var expected = read
    expected.isFramed.toggle()
    try check(MLSKeyPackage.read(other) == expected, "the head of an MLSMessage changes a package")
    return true
  }
}
