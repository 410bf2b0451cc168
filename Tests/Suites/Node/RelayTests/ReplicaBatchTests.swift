import Base
import Digest
import Engine
import Replication
import Store
import Testing

@testable import ReplicationHost

@Suite("A follower's write") struct ReplicaBatchTests {
  @Test(
    "keeps no record that the owner has trimmed between a page and the state",
    arguments: [false, true])
  func trimmed(isOneRequest: Bool) throws {
    let folder = try TestFolder()
    var options = StoreOptions()
    options.createIfMissing = true
    let store = try Store(path: folder.path + "/data", options: options)
    defer { withExtendedLifetime(folder) { try? store.close() } }
    let channel = ChannelID(family: .skytale, name: "acme//skill")
    var page = WriteSet()
    for sequence: UInt64 in 1...3 {
      page.put(.records, key: RecordKey.key(channel, sequence), value: [7])
    }
    var head = HeadRow()
    head.oldest = 3
    head.last = 3
    var state = WriteSet()
    state.put(.state, key: HeadRow.key(channel), value: head.encoded)
    let jobs: [ReplicaWrite.Job] = [
      .log(channel.slot, page.bytes, anew: false), .state(channel.slot, state.bytes, isFirst: true),
    ]

    for request in isOneRequest ? [jobs] : jobs.map({ [$0] }) {
      try store.write(ReplicaBatch(request, in: store).set, synced: false)
    }
    let rows = try store.rows(in: SlotRange(.records, slot: channel.slot), limitBytes: .max)
    #expect(rows.map { RecordKey.parse($0.key)?.first } == [3])
  }
}
