import Testing

@testable import Quic

@Suite("Packets of one read") struct PacketTrainTests {
  private func packet(_ first: UInt8, to id: UInt8, bytes: Int = 30) -> [UInt8] {
    [first] + [UInt8](repeating: id, count: bytes - 1)
  }

  /// Returns the lengths of the packets, train by train.
  private func trains(_ packets: [[UInt8]]) -> [[Int]] {
    Array(packets.joined()).withUnsafeBytes { bytes in
      var rest = bytes
      var found = [[Int]]()
      while !rest.isEmpty {
        found.append(PacketTrain(taking: &rest, segment: packets[0].count).map(\.count))
      }
      return found
    }
  }

  @Test("A train ends at another connection id, and has the short last packet") func ids() {
    let packets = [packet(0x41, to: 1), packet(0x5F, to: 1), packet(0x41, to: 2)]
    #expect(trains(packets + [packet(0x41, to: 2, bytes: 20)]) == [[30, 30], [30, 20]])
  }

  @Test("Long headers, and packets too short for an id, travel alone") func alone() {
    #expect(
      trains([packet(0xC0, to: 1), packet(0xC0, to: 1), packet(0x41, to: 1)]) == [[30], [30], [30]])
    #expect(trains([packet(0x41, to: 1), packet(0x41, to: 1, bytes: 16)]) == [[30], [16]])
    #expect(trains(Array(repeating: packet(1, to: 1, bytes: 9), count: 4)) == [[9], [9], [9], [9]])
  }
}
