import Base
import Testing

@Suite("Each slot has its own range of ids") struct SlotSpaceTests {
  @Test(
    "An id sorts between the first keys of its slot and of the next", arguments: [0, UInt64.max])
  func order(high: UInt64) {
    let wrong = (0..<UInt16(SlotSpace.slotCount - 1)).filter { slot in
      let id = ChannelID(high: SlotSpace.move(high, to: slot), low: high)
      let first = SlotSpace.firstKey(of: slot)
      return [id.slot, SlotSpace.slot(ofKey: id.bytes), SlotSpace.slot(ofKey: first)] != [
        slot, slot, slot,
      ]
        || id.bytes.lexicographicallyPrecedes(first)
        || !id.bytes.lexicographicallyPrecedes(SlotSpace.firstKey(of: slot + 1))
    }
    #expect(wrong.isEmpty)
  }

  @Test("No hash reaches a private slot, and stored ids keep their bytes")
  func hashes() {
    for hash in [0xffff_ffff_ffff_0000, UInt64.max] {
      #expect(SlotSpace.slot(of: SlotSpace.high(ofHash: hash)) == 4_095)
    }
    #expect(SlotSpace.high(ofHash: 0xffff_ffff_fffe_ffff) == 0xffff_ffff_fffe_ffff)
    #expect(SlotSpace.firstKey(of: 4_095) == [0xff, 0xf0])
    #expect(SlotSpace.move(0x1234_5678_9abc_def7, to: 0xabc) == 0xabc4_5678_9abc_def7)
    #expect(SlotSpace.move(0x1234_5678_9abc_def7, to: 4_097) == 0xffff_ffff_ffff_0017)
  }
}
