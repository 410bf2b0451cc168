internal import Base

/// Records to look at again at a time. An entry is a hint; whoever takes it checks
/// the record.
struct DueQueue {
  enum Kind {
    case invite
    case join
    /// An agent whose key packages may have expired.
    case agent
  }

  struct Entry {
    var at: Instant
    var tenant: TenantID
    var record: RecordID
    var kind: Kind
  }

  private var heap = DueHeap<Entry>()

  mutating func push(_ entry: Entry) { heap.set(entry.at, entry) }

  /// The earliest entry that is due, removed.
  mutating func pop(at now: Instant) -> Entry? { heap.take(now) }
}
