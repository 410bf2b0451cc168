internal import Base
internal import CNgtcp2

/// The sending side of a stream: bytes that wait for the peer, and bytes that it has not acknowledged.
///
/// ngtcp2 keeps pointers into them until they are acknowledged, so blocks never move.
final class QuicStream {
  private struct Block {
    var bytes: UnsafeMutableRawBufferPointer
    var count: Int
  }

  let id: Int64
  private var blocks: [Block] = []
  /// Offsets in the stream: of the first block, of the first byte that was never sent, and of the end.
  private var start: UInt64 = 0
  private var sent: UInt64 = 0
  private var end: UInt64 = 0
  private(set) var isFinished = false
  private var finishSent = false
  /// The peer has no room, or takes nothing more.
  var isBlocked = false
  /// The peer reads no more: what is written is dropped.
  private(set) var isStopped = false
  /// `write` has refused bytes: the driver waits for room.
  private var isAwaited = false
  /// The driver waits for the peer's flow-control credit.
  var awaitsCredit = false
  /// In the connection's list of senders.
  var isListed = false
  /// For `quic_note_stream_losses`.
  var lostPackets = 0
  /// The block at which the search for unsent bytes begins, and its offset in the stream.
  private var cursor: (block: Int, offset: UInt64) = (0, 0)
  private static let smallBlockBytes = 1 << 10

  /// Bytes that may wait for the peer or for its acknowledgement.
  var mostBytes = Limits.quicQueueBytes

  init(_ id: Int64) { self.id = id }

  deinit { for block in blocks { block.bytes.deallocate() } }

  var hasOutput: Bool { !isStopped && !isBlocked && (sent < end || (isFinished && !finishSent)) }

  /// Takes bytes while there is room; returns how many.
  func write(_ bytes: UnsafeRawBufferPointer) -> Int {
    if isFinished { return 0 }
    if isStopped { return bytes.count }
    let taken = space(for: bytes.count)
    append(UnsafeRawBufferPointer(rebasing: bytes[..<taken]))
    return taken
  }

  var unsentBytes: Int { Int(end - sent) }
  var heldBytes: Int { Int(end - start) }

  /// Returns how many of `count` bytes fit, and remembers when some do not.
  func space(for count: Int) -> Int {
    let space = max(0, mostBytes - heldBytes)
    if space < count { isAwaited = true }
    return min(space, count)
  }

  func append(_ bytes: UnsafeRawBufferPointer) {
    guard var from = bytes.baseAddress else { return }
    append(bytes.count) { to, count in
      to.copyMemory(from: from, byteCount: count)
      from += count
    }
  }

  /// Appends `count` bytes, which `produce` writes piece by piece.
  func append(_ count: Int, _ produce: (UnsafeMutableRawPointer, Int) -> Void) {
    var rest = count
    while rest > 0 {
      if blocks.last.map({ $0.count == $0.bytes.count }) ?? true { addBlock(for: rest) }
      let last = blocks[blocks.count - 1]
      let part = min(last.bytes.count - last.count, rest)
      produce(last.bytes.baseAddress.unsafelyUnwrapped + last.count, part)
      blocks[blocks.count - 1].count += part
      rest -= part
    }
    end += UInt64(count)
  }

  /// Small for a stream that says little, larger for one that goes on.
  private func addBlock(for count: Int) {
    let bytes = min(max(count, blocks.isEmpty ? Self.smallBlockBytes : 16 << 10), 16 << 10)
    blocks.append(Block(bytes: .allocate(byteCount: bytes, alignment: 16), count: 0))
  }

  func finish() { isFinished = true }

  /// The peer reads no more. True: a driver waits for room.
  func stop() -> Bool {
    isStopped = true
    return exchange(&isAwaited, with: false)
  }

  /// Points `vectors` at what was never sent. `holdsEnd`: up to the last byte.
  func fill(_ vectors: UnsafeMutableBufferPointer<ngtcp2_vec>) -> (count: Int, holdsEnd: Bool) {
    while cursor.block + 1 < blocks.count,
      cursor.offset + UInt64(blocks[cursor.block].count) <= sent
    {
      cursor = (cursor.block + 1, cursor.offset + UInt64(blocks[cursor.block].count))
    }
    var offset = cursor.offset
    var used = 0
    for index in cursor.block..<blocks.count {
      let block = blocks[index]
      let next = offset + UInt64(block.count)
      if next > sent {
        if used == vectors.count { return (used, false) }
        let skipped = sent > offset ? Int(sent - offset) : 0
        vectors[used] = ngtcp2_vec(
          base: block.bytes.baseAddress?.assumingMemoryBound(to: UInt8.self).advanced(by: skipped),
          len: block.count - skipped)
        used += 1
      }
      offset = next
    }
    return (used, true)
  }

  func noteSent(_ count: Int, withEnd: Bool) {
    sent += UInt64(count)
    if withEnd, sent == end { finishSent = true }
  }

  /// Frees what the peer has. True: there is room again for a driver that waits.
  func noteAcknowledged(upTo offset: UInt64) -> Bool {
    var gone = 0
    while gone < blocks.count, start + UInt64(blocks[gone].count) <= offset {
      start += UInt64(blocks[gone].count)
      if gone == blocks.count - 1, blocks[gone].bytes.count == Self.smallBlockBytes {
        // Nothing points into the last block any more: it is filled from its beginning.
        blocks[gone].count = 0
        break
      }
      blocks[gone].bytes.deallocate()
      gone += 1
    }
    blocks.removeFirst(gone)
    cursor = cursor.block > gone ? (cursor.block - gone, cursor.offset) : (0, start)
    guard isAwaited, heldBytes <= mostBytes / 2 else { return false }
    isAwaited = false
    return true
  }
}
