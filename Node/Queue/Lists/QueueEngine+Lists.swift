import Base
import CallRules
import ChannelMessages
import Codec

// A queue answers its callers' requests for lists one after the other, in slices.
extension QueueEngine {
  /// The unanswered requests of one stream; more: `overloaded`.
  private static let listingsOfClient: Int = 256

  func addListing(_ query: JobQuery, tag: UInt64, from id: UInt64, _ caller: QueueClient) {
    guard clients[id]!.listings < Self.listingsOfClient else { return refuseListing(tag, of: id) }
    clients[id]!.listings += 1
    listings.append(JobListing(query, tag: tag, from: id, caller))
    background.isStalled = false
  }

  /// Searches the calls in memory, or one page. Returns false if the page has to be read first.
  func listSlice(at now: Now) -> Bool {
    guard let listing = listings.first else { return false }
    guard let client = clients[listing.client] else { return listings.pop() != nil }
    if !listing.hasBegun {
      listing.begin(in: table, at: now)
    } else if let page = listing.nextPage() {
      guard let contents = contents(of: page) else { return false }
      table.steps += page.liveCount
      listing.receive(contents, at: now)
    } else {
      listings.pop()
      client.listings -= 1
      send(listing, to: client)
    }
    return true
  }

  private func send(_ listing: JobListing, to client: Client) {
    guard client.credit > 0 else { return refuseListing(listing.tag, of: listing.client) }
    let piece: QueuePiece = QueuePiece(data: listing.answer.encoded(), last: true)
    client.credit -= piece.cost
    emit(.send(QueueResponse(kind: .jobs, tag: listing.tag, piece: piece), to: listing.client))
  }

  private func refuseListing(_ tag: UInt64, of id: UInt64) {
    sendOverloaded(tag, "the caller waits for too many answers", retryAfter: .seconds(1), to: id)
  }
}
