internal import Base

/// The postings of all terms, in memory proportional to their count however many terms there are.
///
/// A list costs about 100 bytes, and three bytes of a record can make a new term. Rare terms therefore share buckets.
struct TermPostings {
  /// A term gets its own list with this many postings, and loses it with half as many.
  private static let listThreshold = 16

  /// No term is in both.
  private var lists = PostingLists<Term>()
  private var buckets: [UInt16: [(term: Term, posting: Posting)]] = [:]

  var isEmpty: Bool { lists.isEmpty && buckets.isEmpty }

  /// In no order.
  subscript(term: Term) -> [Posting] {
    let list = lists[term]
    guard list.isEmpty, let bucket = buckets[term.bucket] else { return list }
    return bucket.compactMap { $0.term == term ? $0.posting : nil }
  }

  mutating func insert(_ posting: Posting, under term: Term) {
    guard lists.count(under: term) == 0 else { return lists.insert(posting, under: term) }
    buckets[term.bucket, default: []].append((term, posting))
    guard buckets[term.bucket]?.count(where: { $0.term == term }) == Self.listThreshold else {
      return
    }
    for posting in self[term] { lists.insert(posting, under: term) }
    removeFromBucket(term) { _ in true }
  }

  mutating func remove(_ number: Int, under term: Term) {
    let count = lists.count(under: term)
    if count == 0 { return removeFromBucket(term) { $0.number == number } }
    lists.remove(number, under: term)
    guard count - 1 == Self.listThreshold / 2 else { return }
    buckets[term.bucket, default: []] += lists.removeAll(under: term).map { (term, $0) }
  }

  private mutating func removeFromBucket(_ term: Term, where isRemoved: (Posting) -> Bool) {
    var bucket = buckets.removeValue(forKey: term.bucket) ?? []
    let count = bucket.count
    bucket.removeAll { $0.term == term && isRemoved($0.posting) }
    invariant(bucket.count < count, "a removed posting is in its bucket")
    if !bucket.isEmpty { buckets[term.bucket] = bucket.trimmingCapacity() }
  }
}
