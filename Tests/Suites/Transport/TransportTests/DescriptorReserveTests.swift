import Loop
import Testing

@Suite("Connections leave a reserve of file descriptors")
struct DescriptorReserveTests {
  @Test(
    "The reserve grows with the limit, and leaves at least half of it",
    arguments: [(0, 0), (256, 128), (1_024, 512), (4_096, 1_024), (65_536, 8_192)])
  func size(_ limit: Int, _ reserved: Int) {
    #expect(DescriptorReserve(limit: limit).count == reserved)
  }

  @Test("A listener uses the reserve only up to its share")
  func shares() {
    let reserve = DescriptorReserve(limit: 1_024)
    #expect(reserve.admits(511, open: 500, share: .clients))
    #expect(reserve.admits(512, open: 7, share: .clients))
    #expect(!reserve.admits(512, open: 8, share: .clients))
    #expect(reserve.admits(1_000, open: 127, share: .nodes))
    #expect(!reserve.admits(1_000, open: 128, share: .nodes))
  }
}
