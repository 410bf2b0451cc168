import Base
import ChannelMessages
import Codec
import Digest
import Grpc
import TestKit

/// A message as its payload names it.
struct MessageID: Hashable, CustomStringConvertible {
  var publisher: UInt64
  var number: UInt64

  init(publisher: UInt64, number: UInt64) {
    self.publisher = publisher
    self.number = number
  }
  init(payload: [UInt8]) {
    publisher = UInt64(bigEndianBytes: payload[0..<8])
    number = UInt64(bigEndianBytes: payload[8..<16])
  }

  var payload: [UInt8] {
    bigEndianBytes(publisher) + bigEndianBytes(number)
      + [UInt8](repeating: 7, count: Int(number * 131 % 700))
  }
  var description: String { "message \(number) of publisher \(publisher)" }
}

/// Everything that any node has said about one channel. No two statements may contradict each other, or the archive at the end.
///
/// No sequence means two messages, and no message has two sequences. The archive has no gap, each publisher's order, and no
/// refused message. A reader gets everything or a closed stream.
final class ChannelLedger {
  let name: String
  let slot: UInt16
  private unowned let world: World
  private var messages: [UInt64: MessageID] = [:]
  private var sequences: [MessageID: UInt64] = [:]
  private var refused: Set<MessageID> = []
  private var gapless: Set<UInt64> = []
  private var expected: [MessageID] = []
  private(set) var last: UInt64 = 0
  /// The last sequence of the final archive.
  private(set) var archiveEnd: UInt64 = 0
  /// The sequences that a fault, or an operator's decision, may have dropped. None is ever given to another message.
  private var rolledBack: [Range<UInt64>] = []

  init(_ name: String, in world: World) {
    self.name = name
    slot = ChannelID(family: .skytale, name: name).slot
    self.world = world
  }

  var tenant: String { String(name.prefix { $0 != "/" }) }

  /// Takes an acknowledgement or a delivery.
  func record(_ message: MessageID, at sequence: UInt64) {
    if messages[sequence] != message {
      world.note("agent", "slot \(slot): \(message) has sequence \(sequence)")
    }
    if let other = messages.updateValue(message, forKey: sequence), other != message {
      fail("sequence \(sequence) was \(other), and is \(message)")
    }
    if let other = sequences.updateValue(sequence, forKey: message), other != sequence,
      !excuses("a message has two sequences", at: other, sequence)
    {
      fail("\(message) is at \(other) and at \(sequence)")
    }
    if refused.contains(message), !excuses("a refused message has a sequence", at: sequence) {
      fail("\(message) was refused, and is at \(sequence)")
    }
    last = max(last, sequence)
  }

  /// Takes a refusal that leaves no doubt, of a message that is not sent again.
  func recordRefusal(of message: MessageID) {
    if let sequence = sequences[message], !excuses("a refused message has a sequence", at: sequence)
    {
      fail("\(message) is at \(sequence), and was refused")
    }
    refused.insert(message)
  }

  /// Excuses the loss of the messages above `floor` that any client has heard of so far.
  func allowLoss(above floor: UInt64) { rolledBack.append(min(floor, last) + 1..<last + 1) }

  /// Whether one of the sequences may have been dropped.
  private func excuses(_ finding: String, at sequences: UInt64...) -> Bool {
    let mayBeLost = rolledBack.contains { sequences.contains(where: $0.contains) }
    return world.excuses("\(finding): a rollback", if: mayBeLost)
  }

  func expectNoGap(from publisher: UInt64) { gapless.insert(publisher) }
  func expectInArchive(_ message: MessageID) { expected.append(message) }

  /// Takes the next message of a read.
  func record(_ response: ReadResponse, due: UInt64) {
    // The log line about the first base may still wait for the node's log writer.
    let isJump =
      (world.outcome.newBases > 0 || world.mayReportLoss) && response.sequence > due
      && response.sequence % Limits.lossStride == 0
      && response.lostFrom != 0
    guard
      response.sequence == due
        || world.excuses("a reader skips sequences: a reported loss", if: isJump)
    else {
      fail("a reader got \(response.sequence) in place of \(due)")
    }
    record(MessageID(payload: response.payload), at: response.sequence)
  }

  /// Reads the whole channel: all that was acknowledged or delivered is there, each publisher's in its order.
  func checkArchive(at node: SimulatedNode? = nil) {
    let client = NodeClients(in: world, as: tenant).client(
      of: node ?? world.random.pick(world.nodes))
    let stream = client.serverStream(ChannelService.read.path, ReadRequest(channel: name).encoded())
    var numbers: [UInt64: UInt64] = [:]
    var archived: Set<UInt64> = []
    var seen: Set<MessageID> = []
    do {
      while let response = try stream.next(ReadResponse.self, timeout: .seconds(30)) {
        record(response, due: archiveEnd + 1)
        archiveEnd = response.sequence
        archived.insert(archiveEnd)
        let message = MessageID(payload: response.payload)
        if !seen.insert(message).inserted { fail("\(message) is in the archive twice") }
        let before = numbers.updateValue(message.number, forKey: message.publisher) ?? 0
        let hasGap = gapless.contains(message.publisher) && before + 1 < message.number
        if before >= message.number
          || hasGap && !world.excuses("a stream has a gap: a rollback", if: !rolledBack.isEmpty)
        {
          fail("\(message) follows number \(before)")
        }
      }
    } catch {
      fail("the archive cannot be read: \(error)")
    }
    let missing = messages.keys.filter { !archived.contains($0) }.sorted()
    if let lost = missing.first(where: { !excuses("a message is lost", at: $0) }) {
      let ends = archived.filter { !archived.contains($0 + 1) }.sorted()
      fail(
        "the archive lacks \(messages[lost]!) at \(lost); its runs end at \(ends), and \(rolledBack) may be lost"
      )
    }
    for message in expected where sequences[message] == nil {
      fail("\(message) is lost, and its stream has not ended")
    }
  }

  func checkArchiveAgain(at node: SimulatedNode) {
    archiveEnd = 0
    checkArchive(at: node)
  }

  func fail(_ violation: String) -> Never { world.fail("slot \(slot): \(violation)") }
}
