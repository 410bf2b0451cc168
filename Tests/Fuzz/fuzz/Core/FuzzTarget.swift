import Seeded

/// A fault of a decoder: it did what it must not.
struct Finding: Error {
  var text: String
  init(_ text: String) { self.text = text }
}

/// One decoder under test: valid inputs to start from, and what must hold for every input.
protocol FuzzTarget {
  static var name: String { get }
  /// At least this share of inputs must be accepted, in millionths: fewer would prove little.
  static var wantedShare: Int { get }
  /// One input counts as so many of those that a run asks for, as it takes far longer than other decoders' inputs.
  static var inputWeight: UInt64 { get }
  init()
  /// Valid inputs, made by the encoders where there are some.
  var corpus: [[UInt8]] { get }
  /// Pieces of the format.
  var words: [[UInt8]] { get }
  /// Decodes; true when the input was accepted. `origin` is the seed it was made from. The bytes die
  /// with the call.
  mutating func run(
    _ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom
  ) throws(Finding) -> Bool
}

extension FuzzTarget {
  static var wantedShare: Int { 1_000 }
  static var inputWeight: UInt64 { 1 }
  var words: [[UInt8]] { [] }

  func check(_ holds: Bool, _ text: @autoclosure () -> String) throws(Finding) {
    if !holds { throw Finding(text()) }
  }

  /// Splits inputs that end in a checksum: half of them are damaged by the disk or the wire, half
  /// have a checksum that fits what nobody wrote. `seal` puts it behind the bytes.
  func half(
    of input: UnsafeRawBufferPointer, _ random: inout SimRandom, sumBytes: Int = 4,
    sealed seal: ([UInt8]) -> [UInt8]
  ) -> (bytes: [UInt8], isSealed: Bool) {
    let isSealed = random.oneIn(2)
    let bytes = Array(input)
    if !isSealed || bytes.count < sumBytes { return (bytes, isSealed) }
    return (seal(bytes.dropLast(sumBytes)), isSealed)
  }
}
