/// An HTTPS address at which agents sign in.
struct EntryPoint {
  /// A credential names this many nodes, or one for each region if there are more regions. Agents learn the others from these.
  private static let nodesInCredential: Int = 5

  var address: String
  var region: String = ""
  var isAvailable: Bool = true

  /// Chooses the addresses of a credential: one of each region in turn, and in a region the available ones first.
  static func acrossRegions(_ all: [EntryPoint]) -> [EntryPoint] {
    var seen: Set<String> = []
    var counts: [String: Int] = [:]
    var ranked: [(turn: Int, point: EntryPoint)] = []
    for point in all.filter(\.isAvailable) + all where seen.insert(point.address).inserted {
      ranked.append((counts[point.region, default: 0], point))
      counts[point.region, default: 0] += 1
    }
    return ranked.sorted { $0.turn < $1.turn }.prefix(max(nodesInCredential, counts.count))
      .map(\.point)
  }
}
