import Base
import Catalogue
import ChannelMessages
import Codec
import Testing

@Suite struct LabelBudgetTests {
  @Test("Many callers count for their posting lists", arguments: [(16, 0), (256, 240 * 32)])
  func callers(count: Int, surcharge: Int) {
    let now = Now(monotonic: .zero, wall: .zero)
    var catalogue = Catalogue(origin: "a", seed: 1, at: now)
    let callers = (0..<count).map { "t\($0)" }
    let item = CatalogueItem(entry: CatalogueEntry(name: "acme/x", callers: callers))
    catalogue.claim(item, at: now)
    #expect(catalogue.bytes == item.encodedSize + 512 + surcharge)
  }
}
