/// The memory that the nodes have for the catalogue. Each holds all items, so the smallest capacity binds the cluster.
///
/// A node gossips its capacity as a record, which a node of 0.3.0 passes on without reading it.
struct NodeCapacities: Sendable {
  /// No skill's name has a space.
  static let recordPrefix: String = "capacity "

  private let own: Int
  /// By the record's name. A capacity outlasts its record, which is dropped when its node restarts.
  private var announced: [String: Int] = [:]
  /// The origins of the other nodes of the ring.
  var members: [String] = []

  init(own: Int) { self.own = own }

  var document: [UInt8] { Array(String(own).utf8) }

  var smallest: Int { members.compactMap { announced[Self.recordPrefix + $0] }.reduce(own, min) }

  mutating func receive(_ name: String, document: [UInt8]?) {
    guard let document, let bytes = Int(String(decoding: document, as: UTF8.self)), bytes > 0
    else { return }
    announced[name] = bytes
  }
}
