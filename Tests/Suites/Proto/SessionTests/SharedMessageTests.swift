import ChannelMessages
import Codec
import Testing

struct SharedMessageTests {
  @Test("A message that shares its fields is a value")
  func valueSemantics() throws {
    let original: QueueRequest = QueueRequest(kind: .renew, leases: [1])
    var changed: QueueRequest = original
    changed.leases.append(2)
    var merged: QueueRequest = original
    try QueueRequest(leases: [2]).encoded().withUnsafeBytes { bytes in
      var reader: WireReader = WireReader(bytes)
      try merged.merge(from: &reader)
    }
    #expect(original.leases == [1] && original != changed)
    #expect(merged == changed && changed == QueueRequest(kind: .renew, leases: [1, 2]))
  }
}
