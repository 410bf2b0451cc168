import Seeded

extension SimRandom {
  /// The generator of input `number` of a decoder. Every input has its own, so any input can be made again without
  /// those before it.
  init(seed: UInt64, decoder: String, number: UInt64) {
    var mixed = SimRandom(seed: seed)
    for byte in decoder.utf8 { mixed = SimRandom(seed: mixed.next() ^ UInt64(byte)) }
    self.init(seed: mixed.next() &+ number &* 0xd134_2543_de82_ef95)
  }
}
