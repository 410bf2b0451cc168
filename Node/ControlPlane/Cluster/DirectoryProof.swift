import Base
import ClusterMessages
import SlotStore

// Whether a node runs on the data directory that the cluster knows. A directory has an id and counts the node's starts on
// it; every start has a number of its own. Other nodes keep what they heard last of each node, and where its database
// stood on disk then. Values only: who asks and answers is `DirectoryProver`.

typealias DirectoryDoubt = ClusterProveResponseDoubt

extension ClusterDataDirectory {
  /// An operator accepted a loss, and no directory has come since: the next one is the node's.
  static func awaited(losses: UInt64) -> ClusterDataDirectory {
    ClusterDataDirectory(losses: losses)
  }
  var isAwaited: Bool { id == 0 }

  /// Compares the directory that a node shows with this one, which is known of it. `unspecified`:
  /// no doubt.
  func doubt(of shown: ClusterDataDirectory) -> DirectoryDoubt {
    let another: DirectoryDoubt = shown.isNew ? .new : .other
    if shown.losses != losses { return shown.losses > losses ? .unspecified : another }
    if isAwaited { return .unspecified }
    // A directory from before ids is trusted once; one that was just made is none.
    if id == ClusterDataDirectory.unnamed { return shown.isNew ? .new : .unspecified }
    if shown.id != id { return another }
    if shown.run == run { return .unspecified }
    // Whether the other start of a copy is still there, its address tells.
    if shown.start < start || shown.found < synced { return .old }
    return shown.start == start ? .copy : .unspecified
  }

  /// Takes in the directory that a node showed, and that was not doubted. True when it is another
  /// start, or another directory.
  mutating func receive(_ shown: ClusterDataDirectory) -> Bool {
    let isNews = shown.run != run || shown.id != id || shown.losses != losses
    let last = synced
    self = shown
    if !isNews { synced = max(synced, last) }
    return isNews
  }
}

extension ClusterRelay {
  /// The doubt of another witness that holds this node back, if a witness without that doubt may adopt it. A witness forgets
  /// the latest writes with a restart, but no directory and no start.
  var reportedDoubt: DirectoryDoubt? {
    let isOld = doubt == .unspecified ? ReleasedTexts.reportsOldDirectory(held) : doubt == .old
    return isOld ? .old : nil
  }
}

/// The word of another node, or of this one's other run, on this node's directory.
struct DirectoryWord {
  var doubt: DirectoryDoubt
  var known: ClusterDataDirectory?
  /// The name of the node that said it.
  var by: String
}

/// Why a node serves none of its slots.
package struct DirectoryHold: Equatable {
  var doubt: DirectoryDoubt
  /// The name of the node that doubts.
  var by: String
  /// Another run of the node is there, at this address; empty: none.
  var twin = ""
  /// The node bootstrapped a cluster, and its seeds are of another one.
  var isApart = false
  /// With `isApart`: not seeds lead to the other cluster, but its nodes call, as their map has this node.
  var isKnownThere = false

  /// Whoever said it.
  func isSame(as other: DirectoryHold) -> Bool {
    doubt == other.doubt && twin == other.twin && isApart == other.isApart
  }
}

/// The conclusion from all words of a round.
enum DirectoryVerdict: Equatable {
  /// Nobody knows better.
  case proved
  /// An operator accepted the loss, and this directory may begin with it.
  case accepted(losses: UInt64)
  case held(DirectoryHold)

  /// The node that has heard of the latest loss knows best.
  init(_ own: ClusterDataDirectory, _ words: [DirectoryWord]) {
    let losses = words.map { $0.known?.losses ?? 0 }.max() ?? 0
    if losses > own.losses {
      let latest = words.filter { $0.known?.losses == losses }
      // Another directory has taken the place already.
      if let taken = latest.first(where: { $0.known?.isAwaited == false }) {
        self = .held(DirectoryHold(doubt: own.isNew ? .new : .other, by: taken.by))
      } else {
        self = .accepted(losses: losses)
      }
    } else if let doubt = words.first(where: { $0.doubt != .unspecified }) {
      self = .held(DirectoryHold(doubt: doubt.doubt, by: doubt.by))
    } else {
      self = .proved
    }
  }
}

extension DirectoryDoubt {
  /// The doubt in words, to follow "runs on".
  var word: String {
    switch self {
    case .new: "a new, empty data directory"
    case .old: ReleasedTexts.oldDirectory
    case .copy: "a copy of its data directory"
    default: "another data directory than it had"
    }
  }

  func advice(node: String, ownsSlots: Bool) -> String {
    if self == .copy { return "stop the one that is not to go on, and start the other anew" }
    guard ownsSlots else {
      return "bring its disk; or refill it from the replicas: posthouse node replace \(node) --yes"
    }
    return
      "bring its disk; to go on without, from the replicas on other nodes: posthouse node replace \(node) "
      + "--allow-loss (a backup is older than those, and for slots without any)"
  }
}

extension DirectoryHold {
  /// Says what happened and what to do, for the log, `/readyz`, `status` and `check` of the node
  /// itself.
  func text(node: String, data: String, ownsSlots: Bool = true) -> String {
    let advice = advice(node: node, ownsSlots: ownsSlots)
    if !twin.isEmpty {
      return
        "two nodes with the identity of \(node) run: this one, and one at \(twin), which serves; \(advice)"
    }
    if isKnownThere {
      return
        "\(node) bootstrapped a cluster of its own, which has tenants or messages, while it is a node of the cluster of "
        + "\(by); \(advice)"
    }
    if isApart {
      return
        "\(node) bootstrapped a cluster of its own, which has tenants or messages, and its seeds are of another cluster, that "
        + "of \(by); \(advice)"
    }
    let known =
      switch doubt {
      case .new: "the cluster knows another one; is the disk mounted?"
      case .old: "\(by) knows of later writes;"
      case .copy: "\(by) knows another start of it;"
      default: "the cluster knows another one;"
      }
    return "\(node) runs on \(doubt.word), \(data): \(known) \(advice)"
  }

  func advice(node: String, ownsSlots: Bool = true) -> String {
    if !twin.isEmpty {
      return
        "stop one of the two; another machine requires its own certificate (posthouse tls issue) and an empty directory"
    }
    if isKnownThere { return "start it on an empty data directory, with the other nodes as seeds" }
    if isApart {
      return
        "start it on an empty data directory, and it joins that one; without seeds it stays apart"
    }
    return doubt.advice(node: node, ownsSlots: ownsSlots)
  }

  /// For agents and users of the API.
  func shortText(node: String) -> String {
    if !twin.isEmpty { return "another node with the identity of \(node) serves" }
    if isKnownThere { return "node \(node) is of two clusters" }
    if isApart { return "node \(node) and its seeds are of two clusters" }
    return "node \(node) runs on \(doubt.word)"
  }
}
