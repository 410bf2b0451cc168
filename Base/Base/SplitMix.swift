/// The output function of splitmix64. The ring's placement rests on it, so it never changes.
@inlinable public func splitMix(_ word: UInt64) -> UInt64 {
  var z = (word ^ (word >> 30)) &* 0xbf58_476d_1ce4_e5b9
  z = (z ^ (z >> 27)) &* 0x94d0_49bb_1331_11eb
  return z ^ (z >> 31)
}
