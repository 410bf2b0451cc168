import Base
import Testing
import Token

@Suite("The review of accounts after a possible loss") struct LossReviewTests {
  private var reviews = LossReviews()
  private var nodes: Set = [NodeID(1), NodeID(2)]

  init() { reviews.begin(7) }

  private mutating func next(retrying: Bool = false, isWritable: Bool = true) -> [LossReviews
    .Question]
  {
    reviews.nextQuestions(to: nodes, retrying: retrying ? nodes : []) { _ in isWritable }
  }

  @Test(
    "blocks until each node has answered or failed, and asks a silent one again",
    arguments: [false, true])
  mutating func silent(isRemoved: Bool) {
    let early = next(isWritable: false)
    let first = next()
    let meanwhile = next(retrying: true)
    #expect(early.isEmpty && first.count == 2 && meanwhile.isEmpty)
    reviews.finish(first[0], applied: [7])
    #expect(reviews.blocked == [7])
    reviews.finish(first[1], applied: [])
    let atOnce = next()
    #expect(atOnce.isEmpty && !reviews.blocks(7) && reviews.lacks(NodeID(2)))
    if isRemoved { nodes.remove(NodeID(2)) }
    let later = next(retrying: true)
    #expect(later.map(\.node) == (isRemoved ? [] : [NodeID(2)]))
    for question in later { reviews.finish(question, applied: [7]) }
    #expect(reviews.isEmpty)
  }

  @Test(
    "counts no answer that predates another loss, or that could not be applied",
    arguments: [false, true])
  mutating func outdated(isLostAgain: Bool) {
    let first = next()
    if isLostAgain { reviews.begin(7) }
    for question in first {
      reviews.finish(question, applied: isLostAgain ? [7] : [], postponed: isLostAgain ? [] : [7])
    }
    let again = next()
    #expect(reviews.blocks(7) && again.count == 2)
  }

  @Test("takes a notice that is no longer listed for no decision")
  func unlisted() {
    let tenant = TenantID(5)
    let channel = ChannelID(high: 1, low: 2)
    var book = RevocationLog(epoch: 1)
    let notices: [RevocationEntry] = [
      .granted(channel, tenant, org: "bob"), .tenant(tenant, .suspended, created: .zero),
    ]
    book.replace(notices)
    book.replace([])
    #expect(book.page(epoch: 1, after: 0).lines.map(\.isReversal) == [false, false])
    book.replace(notices)
    book.say(.granted(channel, tenant, org: ""), stands: false)
    book.say(.tenant(tenant, .active, created: .zero), stands: false)
    #expect(book.page(epoch: 1, after: 0).lines.map(\.isReversal) == [true, true])
  }
}
