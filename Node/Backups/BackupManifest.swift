package import Base
internal import Digest
internal import Json

/// A manifest lists a backup's files. A node's manifest lists its data, and a cluster's lists the manifests of its nodes.
///
/// The encoding is JSON. The last member, `sha256`, is the digest of all bytes before the comma that precedes it.
///
/// The other members are:
///
///     format          1, or 2 if the files are encrypted
///     taken_unix_ns   the backup's time
///     cluster, node   the names of the cluster and of the files' node; `node` is null in a cluster's manifest
///     nodes           name, id, address and version of each node; the version is null for a node that was left out
///     files           path, bytes and sha256 of each file
///
/// `recovery_key`, `damaged_file` and a node's `lost_slots` are present only where they apply.
///
/// A name in a path has letters, digits, `.`, `-` and `_`. A restore refuses links, and ignores files that are not listed. The
/// manifest is not signed, so it reveals damage but not a forgery.
package struct BackupManifest: Sendable, Equatable {
  package struct File: Sendable, Equatable {
    /// The path is relative to the manifest, and passes `BackupManifest.isSafe`.
    package var path: String
    package var bytes: UInt64
    package var sha256: [UInt8]
  }

  package struct Node: Sendable, Equatable {
    package var name: String
    package var id: NodeID
    /// The version is empty if the backup leaves the node out.
    package var version: String
    /// The other nodes dial this address.
    package var address: String
    /// The slots, lanes aside, that a node which is left out still owned. The backup may lack their data.
    package var lostSlots: UInt32 = 0

    package init(name: String, id: NodeID, version: String, address: String = "") {
      self.name = name
      self.id = id
      self.version = version
      self.address = address
    }

    package var isIncluded: Bool { !version.isEmpty }

    /// The node's part of a cluster's backup is in this folder.
    package var folder: String {
      let isUsable: Bool = isSafe(name) && !name.utf8.contains(0x2f) && !name.hasSuffix(".json")
      return isUsable ? name : id.description
    }
  }

  /// A list of this many files fits into one gRPC message.
  package static let maximumFiles: Int = 100_000
  static let maximumBytes: Int = 32 << 20
  private static let clearFormat: Int64 = 1
  /// Version 0.4.0 refuses this format, unless it is told to skip the verification.
  private static let encryptedFormat: Int64 = 2

  /// The backup has every write that was acknowledged before this time.
  package var taken: Instant
  /// The cluster's name is empty for a single node.
  package var cluster: String
  /// The files belong to the node of this name; nil in a cluster's manifest.
  package var node: String?
  package var nodes: [Node]
  package var files: [File] = []
  /// The nodes' files are encrypted to this key, and `files` describes their ciphertext.
  package var recoveryKey: RecoveryKey.Public?
  /// The node found this file damaged before it encrypted it. Only a restore could otherwise tell.
  package var damagedFile: String?

  package init(taken: Instant, cluster: String, node: String?, nodes: [Node]) {
    self.taken = taken
    self.cluster = cluster
    self.node = node
    self.nodes = nodes
  }

  /// Returns true for one or two plain names that begin with no dot. Such a path cannot leave its directory.
  package static func isSafe(_ path: String) -> Bool {
    let names: [ArraySlice<UInt8>] = Array(path.utf8).split(
      separator: 0x2f, omittingEmptySubsequences: false)
    return names.count <= 2
      && names.allSatisfy { name in
        (1...255).contains(name.count) && name.first != 0x2e && name.allSatisfy(isPlain)
      }
  }

  private static func isPlain(_ byte: UInt8) -> Bool {
    switch Unicode.Scalar(byte) {
    case "a"..."z", "A"..."Z", "0"..."9", ".", "-", "_": true
    default: false
    }
  }

  // MARK: encoding

  package var encoded: [UInt8] {
    let nodeRows: [JsonValue] = nodes.map {
      var row: [JsonMember] = [
        ("name", .string($0.name)), ("id", .string($0.id.description)),
        ("version", $0.isIncluded ? .string($0.version) : .null), ("address", .string($0.address)),
      ]
      if $0.lostSlots > 0 { row.append(("lost_slots", .count($0.lostSlots))) }
      return .object(row)
    }
    let fileRows: [JsonValue] = files.map {
      .object([
        ("path", .string($0.path)), ("bytes", .count($0.bytes)),
        ("sha256", .string(Text.hex($0.sha256))),
      ])
    }
    var members: [JsonMember] = [("format", .count(Self.clearFormat))]
    if let recoveryKey {
      members = [
        ("format", .count(Self.encryptedFormat)),
        ("recovery_key", .string(Text.hex(recoveryKey.bytes))),
      ]
    }
    if let damagedFile { members.append(("damaged_file", .string(damagedFile))) }
    members += [
      ("taken_unix_ns", .count(taken.nanoseconds)),
      ("cluster", .string(cluster)), ("node", node.map(JsonValue.string) ?? .null),
      ("nodes", .array(nodeRows)), ("files", .array(fileRows)),
    ]
    var body: [UInt8] = JsonValue.object(members).bytes(.standard, indented: true)
    while body.last != UInt8(ascii: "]") { body.removeLast() }
    return body + Self.ending(of: body)
  }

  private static func ending(of body: [UInt8]) -> [UInt8] {
    Array(",\n  \"sha256\": \"\(Text.hex(sha256(body)))\"\n}\n".utf8)
  }

  /// `path` names the manifest in errors.
  package init(decoding bytes: [UInt8], path: String) throws(Fault) {
    func damage(_ reason: String) -> Fault { Fault(.damaged, "\(path) is damaged: \(reason)") }
    let body: [UInt8] = bytes.dropLast(Self.ending(of: []).count)
    guard body + Self.ending(of: body) == bytes,
      let json = JsonValue(parsing: bytes, within: JsonBounds(values: 5 * Self.maximumFiles))
    else { throw damage("its checksum is wrong") }
    let format: Int64? = json["format"]?.whole
    guard format == Self.clearFormat || format == Self.encryptedFormat else {
      throw Fault(.unimplemented, "\(path) was made by a newer Posthouse")
    }
    self.init(
      taken: Instant(nanoseconds: max(0, json["taken_unix_ns"]?.whole ?? 0)),
      cluster: json["cluster"]?.text ?? "", node: json["node"]?.text, nodes: [])
    if format == Self.encryptedFormat {
      recoveryKey = RecoveryKey.Public(Text.hexDecode(json["recovery_key"]?.text ?? "") ?? [])
      if recoveryKey == nil { throw damage("its recovery key is invalid") }
      damagedFile = json["damaged_file"]?.text
    }
    for row in json["nodes"]?.items ?? [] {
      guard let name = row["name"]?.text, let id = UInt64(row["id"]?.text ?? "", radix: 16) else {
        throw damage("a node has no name or id")
      }
      var node: Node = Node(
        name: name, id: NodeID(id), version: row["version"]?.text ?? "",
        address: row["address"]?.text ?? "")
      node.lostSlots = UInt32(clamping: row["lost_slots"]?.whole ?? 0)
      nodes.append(node)
    }
    var seen: Set<String> = []
    for row in json["files"]?.items ?? [] {
      let name: String = row["path"]?.text ?? ""
      guard Self.isSafe(name), seen.insert(name).inserted,
        let size = UInt64(exactly: row["bytes"]?.whole ?? -1),
        let digest = Text.hexDecode(row["sha256"]?.text ?? ""), digest.count == 32
      else { throw damage("the entry \"\(name.prefix(100))\" is invalid") }
      files.append(File(path: name, bytes: size, sha256: digest))
    }
    guard nodes.contains(where: \.isIncluded), !files.isEmpty else {
      throw damage("it lists no data")
    }
  }
}
