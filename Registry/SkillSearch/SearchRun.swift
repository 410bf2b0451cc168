internal import ChannelMessages
internal import SkillRecords

/// A search whose skills are scored, and are ranked in slices. It takes 7 bytes for each skill of the index.
public struct SearchRun {
  let query: CatalogueQuery
  let viewer: Viewer
  let statistics: Statistics
  let pattern: SkillPattern?
  let selection: Selection
  let own: Selection
  let trusted: Selection
  let scores: [Float]
  /// The index's last serial at the beginning. A number with a higher serial no longer stands for the skill that was scored.
  let serial: Int
  /// Collects a page and one rank more, which tells whether another page follows.
  var ranking: Ranking
  var nextNumber: Int = 0
}
