public import Base
public import ChannelMessages
internal import Codec

/// The steps that make the catalogue's imports equal to the peers' exports, in batches between which searches are answered.
public struct ImportRound: Sendable {
  /// `item` nil: the import is removed.
  public typealias Step = (name: String, item: CatalogueItem?)

  /// The cost of a step that indexes nothing.
  private static let stepBytes = 128

  private var steps: ArraySlice<Step> = []

  /// `peers`: by name. `imported`: the names of the catalogue's imports. Removals come first, as they free space.
  /// `unchanged`: the peers whose items the catalogue has already.
  public init(
    _ peers: [String: PeerImports], imported: [String], unchanged: Set<String> = [], at now: Instant
  ) {
    for name in imported
    where peers[QualifiedName(name)?.cluster ?? ""]?.keeps(name, at: now) != true {
      steps.append((name, nil))
    }
    for (peer, imports) in peers where !unchanged.contains(peer) {
      for item in imports.items(at: now) { steps.append((item.entry?.name ?? "", item)) }
    }
  }

  public var isFinished: Bool { steps.isEmpty }

  /// `lookUp` returns the catalogue's item, which the index analyses again to remove it.
  public mutating func nextBatch(lookUp: (String) -> CatalogueItem?) -> [Step] {
    var batch: [Step] = []
    var size = 0
    while size < PeerCatalogLimits.batchBytes, let step = steps.popFirst() {
      batch.append(step)
      size += Self.stepBytes
      let old = lookUp(step.name)
      if old != step.item { size += (old?.encodedSize ?? 0) + (step.item?.encodedSize ?? 0) }
    }
    return batch
  }
}
