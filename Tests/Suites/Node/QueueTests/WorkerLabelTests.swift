import Base
import Calls
import ChannelMessages
import Testing

@Suite("A worker's label", .timeLimit(.minutes(1)))
struct WorkerLabelTests {
  @Test("Long texts of the program leave space for the host and the library's version")
  func bounds() {
    let long = String(repeating: "語", count: 200)
    let host = String(repeating: "h", count: 64)
    let name = WorkerLabel.defaultName(agent: long, host: host, process: 4_194_304)
    let label = WorkerLabel(name: name, skillVersion: long)
    #expect(label.name.hasSuffix("語@\(host):4194304") && label.name.utf8.count <= 128)
    #expect(label.version.hasSuffix("語 (posthouse \(PosthouseVersion.text))"))
    #expect(label.version.utf8.count <= 64)
    let portable = WorkerLabel(name: name, skillVersion: host, backend: "wasm").version
    #expect(portable.hasSuffix(" wasm)") && portable.utf8.count <= 64)
  }

  @Test("The main queue and a lane both get it")
  func opens() {
    let label = WorkerLabel(name: "pod-7", skillVersion: "")
    var queues = WorkerQueues(
      QueueName("acme/echo")!, id: 1, leaseMilliseconds: 10_000, slots: 1, label: label)
    queues.receiveOpened(queues.main, at: .zero)
    queues.receive(QueueResponse(kind: .nearest, lane: "eu"), from: queues.main, at: .zero)
    for lane in queues.all.dropFirst() { queues.receiveOpened(lane, at: .zero) }
    let opens = queues.all.compactMap(\.engine.channel.outbox.first)
    #expect(opens.map(\.workerName) == ["pod-7", "pod-7"])
    #expect(opens.allSatisfy { $0.workerVersion == "posthouse \(PosthouseVersion.text)" })
  }
}
