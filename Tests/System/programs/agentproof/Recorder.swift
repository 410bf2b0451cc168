import AgentKit
import BaseCrypto
import ChannelMessages
import Foundation
import MLS
import MLSCrypto
import Report

/// A member that notes which key each message of a channel used.
final class Recorder: @unchecked Sendable {
  struct Notes {
    var seen: Set<String> = []
    var faults: [String] = []
    var isUnreachable = false
  }
  private let notes = Lock(Notes())

  static func keyPackage(_ name: String) throws -> (message: [UInt8], own: KeyPackageSecrets) {
    let now = UInt64(Date().timeIntervalSince1970)
    let own = try KeyPackageSecrets(
      try SignatureKey.generate(.x25519Aes128Ed25519),
      credential: .basic(identity: Array(name.utf8)),
      notBefore: now - 3_600, notAfter: now + 86_400)
    return (MLSMessage(own.package).encoded, own)
  }

  /// Is added by `host`, and reads from then on.
  init(_ log: Log, _ channel: String, addedBy host: AgentChannel) async throws {
    let (message, own) = try Recorder.keyPackage("recorder")
    guard let welcome = try MLSMessage(decoding: try await host.add(message)).welcome else {
      throw Trouble("no Welcome for the recorder")
    }
    let member = Member(
      try Group(joining: welcome, [own], policy: MembersPolicy(sendsPublicHandshakes: true)))
    let thread = Thread { [notes] in
      try? log.read(channel, follow: true) { entry in
        notes.withLock { $0.take(entry, member) }
      }
    }
    thread.start()
  }

  var keys: Int { notes.withLock { $0.seen.count } }
  var faults: [String] { notes.withLock { $0.faults } }
}

private final class Member: @unchecked Sendable {
  var group: Group
  init(_ group: consuming Group) { self.group = group }
}

extension Recorder.Notes {
  fileprivate mutating func take(_ entry: ReadResponse, _ member: Member) {
    guard !isUnreachable, let message = try? MLSMessage(decoding: entry.payload),
      let place = message.place, place.epoch >= member.group.number || !message.isCommit
    else { return }
    if let used = member.group.keyUsed(by: message) {
      let key = "leaf \(used.leaf), epoch \(place.epoch), generation \(used.generation)"
      if !seen.insert(key).inserted { faults.append("\(entry.sequence) uses a key again: \(key)") }
    }
    do {
      switch try member.group.receive(message) {
      case .commit(let staged): try member.group.merge(staged)
      default: break
      }
    } catch MLSError.wrongEpoch(let epoch, let current) where epoch < current {
      // From before the recorder came, or overtaken by commits: its sender sends it anew.
    } catch {
      // A founder that lost everything begins a new group: this one is over.
      if entry.generation > 0 {
        isUnreachable = true
      } else {
        faults.append("\(entry.sequence): \(error)")
      }
    }
  }
}
