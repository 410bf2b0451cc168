import Base
import ChannelMessages
import Codec

/// Writes the state that a queue had at one moment, in slices, while the queue goes on.
///
/// The table calls `save` before a call or a page changes (copy on write). Each of them has the number of the last checkpoint
/// that has saved it, or during which it was made.
///
/// A checkpoint has the configuration, the calls in memory, and which calls are left in each page. Its last entry, the
/// *head*, names its parts.
final class CheckpointWriter {
  private static let partBytes = 64 << 10
  /// The numbers of the places of one side's pieces in one message.
  private static let chunkNumbers = 4_096 * LogPlace.numberCount

  let span: Checkpoints.Span
  /// The engine adds the sequences of the parts, and its own.
  var head: QueueCheckpoint
  private let number: Int
  private var calls: [Call]
  private var pages: [Page?]
  private var savedCalls = Fifo<QueueStoredCall>()
  private var savedPages = Fifo<QueuePageState>()

  init(
    number: Int, span: Checkpoints.Span, head: QueueCheckpoint, calls: [Call], pages: [Page?]
  ) {
    self.number = number
    self.span = span
    self.head = head
    self.calls = calls.reversed()
    self.pages = pages
  }

  func save(_ page: Page) {
    if exchange(&page.checkpoint, with: number) != number { savedPages.append(page.state) }
  }

  func save(_ call: Call) {
    guard exchange(&call.checkpoint, with: number) != number else { return }
    var stored = call.stored
    var inputs = stored.inputs[...]
    var outputs = stored.outputs[...]
    while max(inputs.count, outputs.count) > Self.chunkNumbers {
      stored.inputs = Array(inputs.prefix(Self.chunkNumbers))
      stored.outputs = Array(outputs.prefix(Self.chunkNumbers))
      savedCalls.append(stored)
      inputs = inputs.dropFirst(Self.chunkNumbers)
      outputs = outputs.dropFirst(Self.chunkNumbers)
      stored = QueueStoredCall(row: QueueCall(id: call.row.id))
    }
    stored.inputs = Array(inputs)
    stored.outputs = Array(outputs)
    savedCalls.append(stored)
  }

  /// Returns the next part, with at most so many calls and pages; nil: only the head is left.
  func nextPart(atMost count: Int) -> QueueCheckpointPart? {
    var part = QueueCheckpointPart()
    var bytes = 0
    while bytes < Self.partBytes, part.calls.count + part.pages.count < count {
      if let stored = savedCalls.pop() {
        bytes += stored.encodedSize
        part.calls.append(stored)
      } else if let state = savedPages.pop() {
        bytes += state.encodedSize
        part.pages.append(state)
      } else if let call = calls.popLast() {
        save(call)
      } else if let slot = pages.popLast() {
        if let page = slot { save(page) }
      } else {
        break
      }
    }
    return bytes > 0 ? part : nil
  }
}
