internal import AdminMessages
internal import Base
internal import BaseCrypto
internal import Checks
internal import Credentials
internal import Json
internal import Trust
internal import TrustMessages

/// The holders are the credentials and peers that still trust a former CA of a managed cluster.
struct FormerCAHolders {
  /// A note names this many holders, and counts the others.
  private static let namesInNote: Int = 20

  /// The names are `tenant/agent`, sorted.
  private(set) var credentials: [String] = []
  /// The count is of the credentials whose CAs no command has reported.
  private(set) var unknown: Int = 0
  private(set) var peers: [String] = []
  /// The own card has the present CA, but no node can tell whether these peers have added that card.
  private(set) var unknownPeers: [String] = []
  private var missing: MissingNodes = MissingNodes()

  init(_ call: Call, by roster: AdminKeyRoster) throws(Fault) {
    let present: [UInt8] = roster.fingerprint
    let found: TrustSeenCertificates = try CredentialList.ofAllTenants(call, missing: &missing)
    (credentials, unknown) = Self.sort(found, present: present, at: unixNow())
    let all: TrustPeers = try call.ask(AdminService.listPeers, TrustFilter())
    if all.peers.isEmpty { return }
    let own: TrustCardText = try call.ask(AdminService.getCard, TrustFilter())
    let cas: [Certificate] = CardExchange.cas(in: own.text)
      .compactMap { try? Certificate(der: $0) }
    if cas.contains(where: { $0.cluster != nil && $0.fingerprint != present }) {
      peers = all.peers.map(\.name).sorted()
    } else if roster.generation > 1, cas.contains(where: { $0.cluster != nil }) {
      unknownPeers = all.peers.map(\.name).sorted()
    }
  }

  /// Returns the holders for a command's output, or why they are unknown: a replacement needs no quorum, but the tenants'
  /// records do.
  static func report(_ call: Call, by roster: AdminKeyRoster, problemKey: String) -> (
    notes: [Note], members: [JsonMember]
  ) {
    do throws(Fault) {
      let found: FormerCAHolders = try FormerCAHolders(call, by: roster)
      return (found.notes, found.members)
    } catch {
      let text: String =
        "Cannot list the credentials of former CAs: \(error). Try posthouse tls replace-ca --status later."
      return ([Note(text, .bad)], [JsonMember(problemKey, .string("\(error)"))])
    }
  }

  /// Returns the line of `posthouse check` for credentials that trust a former CA in a cluster that has evicted a node. Other
  /// lines report an exposed CA, and nodes that do not answer.
  static func checkLine(_ call: Call) -> CheckLine? {
    guard let roster = try? RosterWatch.read(call), !roster.exposed, !roster.replacing,
      roster.keys.contains(where: { $0.status == "evicted" }),
      let names = try? FormerCAHolders(call, by: roster).credentials, !names.isEmpty
    else { return nil }
    return CheckLine(
      warning: .credentials,
      "these credentials trust an old CA, whose key an evicted node may have: \(list(names))",
      advice: "renew each on a node: posthouse credential renew FILE --root ROOT --out FILE")
  }

  /// No credential or peer is known or suspected to trust a former CA.
  var isEmpty: Bool {
    credentials.isEmpty && unknown == 0 && peers.isEmpty && missing.nodes.isEmpty
  }

  /// Judges each agent's newest certificate on each key, and older ones that have signed in since its issue and its last use.
  static func sort(_ found: TrustSeenCertificates, present: [UInt8], at now: Int64) -> (
    former: [String], unknown: Int
  ) {
    typealias Entry = (seen: TrustSeenCertificate, issued: Int64)
    var groups: [[String]: [Entry]] = [:]
    for seen in found.certificates where !seen.isRevoked {
      guard let read = try? AgentCertificate(recorded: seen.certificate), read.expiresUnix > now
      else { continue }
      groups[["\(read.tenant)/\(read.agent)", seen.keyID], default: []].append(
        (seen, read.issuedUnix))
    }
    func rank(_ entry: Entry) -> (Int64, Int) {
      (entry.issued, entry.seen.state == "superseded" ? 0 : 1)
    }
    var former: Set<String> = []
    var unknown: Int = Int(found.omitted)
    for (names, entries) in groups {
      guard let newest = entries.max(by: { rank($0) < rank($1) }) else { continue }
      let since: Int64 = max(newest.issued, newest.seen.lastSeenUnix)
      let inUse: [Entry] = [newest] + entries.filter { $0.seen.lastSeenUnix > since }
      let cas: [[UInt8]?] = inUse.filter { $0.seen.caExpiresUnix != 0 }.map(\.seen.caFingerprints)
      if cas.contains(where: { $0?.isEmpty == false && $0 != present }) {
        former.insert(names[0])
      } else if cas.contains(nil) {
        unknown += 1
      }
    }
    return (former.sorted(), unknown)
  }

  var members: [JsonMember] {
    [
      ("old_ca_credentials", .strings(credentials)),
      ("unknown_ca_credentials", .integer(Int64(unknown))), ("old_ca_peers", .strings(peers)),
      ("unknown_ca_peers", .strings(unknownPeers)),
      ("unlisted_nodes", .strings(missing.nodes.map(\.name))),
    ]
  }

  var notes: [Note] {
    var lines: [String] = []
    if !credentials.isEmpty {
      lines.append("Credentials that still trust an old CA: \(Self.list(credentials)).")
    }
    if unknown > 0 { lines.append("Credentials whose CA is unknown: \(unknown).") }
    if !lines.isEmpty {
      lines.append("Renew each on a node: posthouse credential renew FILE --root ROOT --out FILE")
    }
    if !peers.isEmpty {
      lines.append("Peers that still trust an old CA: \(Self.list(peers)).")
      lines.append("Have each add this cluster's new card: posthouse federation card")
    }
    if !unknownPeers.isEmpty {
      lines.append(
        "Peers that trust an old CA unless they have added the new card: \(Self.list(unknownPeers))."
      )
    }
    if !missing.nodes.isEmpty {
      lines.append("The credentials of tenants on \(missing.names) could not be listed.")
    }
    return lines.map { Note($0) }
  }

  private static func list(_ names: [String]) -> String {
    let more: Int = names.count - namesInNote
    return names.prefix(namesInNote).joined(separator: ", ")
      + (more > 0 ? ", and \(more) more (posthouse tls replace-ca --status -o json)" : "")
  }
}
