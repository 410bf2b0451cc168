import BaseCrypto
import FoundationEssentials
import Glibc
import MLS
import MLSCrypto

/// Times our MLS for `bench mls`: a line of work on standard input, a line of JSON on standard output.
/// `Tests/Bench/bench/mls_peer.py` does the same work with other libraries.
@main
enum Program {
  static func main() {
    var work = Work()
    while let line = readLine() {
      let words = line.split(separator: " ").map(String.init)
      guard words.count == 3, let size = Int(words[1]), let count = Int(words[2]), count > 0 else {
        print(
          "{\"error\": \"usage: seal|open BYTES COUNT, package 0 COUNT, group|add MEMBERS COUNT\"}")
        fflush(nil)
        continue
      }
      do {
        let times = try work.run(words[0], size, count)
        let fields = times.map { "\"\($0.name)\": [\($0.time.clock), \($0.time.processor)]" }
        print("{" + fields.joined(separator: ", ") + "}")
      } catch {
        print("{\"error\": \"\(words[0]): \(error)\"}")
      }
      fflush(nil)
    }
  }
}

/// Microseconds that something took.
struct Spent {
  var clock = 0.0
  /// Of all threads.
  var processor = 0.0

  private static func read(_ kind: clockid_t) -> Double {
    var time = timespec()
    clock_gettime(kind, &time)
    return Double(time.tv_sec) * 1e6 + Double(time.tv_nsec) / 1e3
  }

  /// Adds what `body` takes, for one of `count` calls in it.
  mutating func add<T: ~Copyable>(
    _ count: Int = 1, _ body: () throws -> T
  ) rethrows -> T {
    let began = Spent.read(CLOCK_MONOTONIC)
    let used = Spent.read(CLOCK_PROCESS_CPUTIME_ID)
    let out = try body()
    processor += (Spent.read(CLOCK_PROCESS_CPUTIME_ID) - used) / Double(count)
    clock += (Spent.read(CLOCK_MONOTONIC) - began) / Double(count)
    return out
  }
}

/// The work that is timed, from bytes to bytes.
struct Work {
  struct Misuse: Error { var text: String }

  private struct Pair: ~Copyable {
    var sender: Group
    var receiver: Group
  }

  /// A new group, and the message by which its members join.
  private struct Made: ~Copyable {
    var group: Group
    var welcome: [UInt8]
  }

  private let now = UInt64(Date().timeIntervalSince1970)
  /// Key packages of the members, made once for the largest group.
  private var members: [KeyPackageSecrets] = []

  private func member(_ name: String) throws -> KeyPackageSecrets {
    try KeyPackageSecrets(
      try SignatureKey.generate(.x25519Aes128Ed25519),
      credential: .basic(identity: Array(name.utf8)),
      notBefore: now - 3_600, notAfter: now + 84 * 86_400)
  }

  private func policy(clear: Bool) -> MembersPolicy {
    MembersPolicy(now: now, sendsPublicHandshakes: clear)
  }

  mutating func run(
    _ name: String, _ size: Int, _ count: Int
  ) throws -> [(name: String, time: Spent)] {
    switch name {
    case "seal": return [("seal", try seal(size, count))]
    case "open": return [("open", try open(size, count))]
    case "package": return [("package", try package(count))]
    case "group": return try group(size, count)
    case "add": return try add(size, count)
    default: throw Misuse(text: "no such work")
    }
  }

  // MARK: messages

  private mutating func pair() throws -> Pair {
    var unused = Spent()
    var made = try made(2, clear: true, &unused)
    _ = try made.group.encrypt([])
    let receiver = try Group(
      joining: try Work.welcome(made.welcome), [members[1]], policy: policy(clear: true))
    return Pair(sender: made.group, receiver: receiver)
  }

  private mutating func seal(_ size: Int, _ count: Int) throws -> Spent {
    var pair = try pair()
    let data = [UInt8](repeating: 120, count: size)
    var time = Spent()
    try time.add(count) {
      for _ in 0..<count { _ = try pair.sender.encrypt(data).encoded }
    }
    return time
  }

  private mutating func open(_ size: Int, _ count: Int) throws -> Spent {
    var pair = try pair()
    let data = [UInt8](repeating: 120, count: size)
    var sent: [[UInt8]] = []
    for _ in 0..<count { sent.append(try pair.sender.encrypt(data).encoded) }
    var time = Spent()
    try time.add(count) {
      for one in sent {
        guard
          case .application(let got, _, _, _) = try pair.receiver.receive(MLSMessage(decoding: one)),
          got.count == size
        else { throw Misuse(text: "another message came out") }
      }
    }
    return time
  }

  private func package(_ count: Int) throws -> Spent {
    let key = try SignatureKey.generate(.x25519Aes128Ed25519)
    var time = Spent()
    try time.add(count) {
      for _ in 0..<count {
        let made = try KeyPackageSecrets(
          key, credential: .basic(identity: [120]), notBefore: now - 3_600,
          notAfter: now + 84 * 86_400)
        _ = MLSMessage(made.package).encoded
      }
    }
    return time
  }

  // MARK: groups

  /// A group whose creator added everyone in one commit without new keys: no node between the leaves has a key.
  private mutating func made(
    _ size: Int, clear: Bool, _ time: inout Spent
  ) throws -> Made {
    while members.count < size { members.append(try member("member \(members.count)")) }
    var group = try Group(creating: [1, 2, 3, 4], members[0], policy: policy(clear: clear))
    if size == 1 { return Made(group: group, welcome: []) }
    let adds = members[1..<size].map { Proposal.add($0.package) }
    let commit = try time.add { () throws -> (OwnCommit) in
      let commit = try group.commit(adds, renewsKeys: false)
      _ = commit.message.encoded
      return commit
    }
    guard let welcome = commit.welcome else { throw Misuse(text: "no Welcome") }
    let bytes = MLSMessage(welcome).encoded
    try group.merge(commit.accepted())
    return Made(group: group, welcome: bytes)
  }

  /// All of them added at once, one joins, the creator gives all new keys, and that one follows.
  private mutating func group(
    _ size: Int, _ count: Int
  ) throws -> [(name: String, time: Spent)] {
    var add = Spent()
    var join = Spent()
    var commit = Spent()
    var receive = Spent()
    for _ in 0..<count {
      let made = try made(size, clear: true, &add)
      let welcome = made.welcome
      var creator = made.group
      var member = try join.add {
        try Group(
          joining: try Work.welcome(welcome), [members[1]], policy: policy(clear: true))
      }
      let staged = try commit.add { () throws -> OwnCommit in try creator.commit() }
      let bytes = commit.add { staged.message.encoded }
      try receive.add { try Work.follow(&member, bytes) }
      try creator.merge(staged.accepted())
      guard creator.authenticator == member.authenticator else { throw Misuse(text: "a fork") }
    }
    return [("adds", add), ("join", join), ("commit", commit), ("receive", receive)]
      .map { ($0.0, $0.1.divided(by: count)) }
  }

  /// One more member with new keys for all, as OpenMLS adds members: group of `size` after it.
  private mutating func add(
    _ size: Int, _ count: Int
  ) throws -> [(name: String, time: Spent)] {
    var add = Spent()
    var join = Spent()
    for _ in 0..<count {
      let package = try member("newest")
      let bytes = MLSMessage(package.package).encoded
      var unused = Spent()
      let before = try made(size - 1, clear: false, &unused)
      var creator = before.group
      let welcome = try add.add { () throws -> [UInt8] in
        guard let package = try MLSMessage(decoding: bytes).keyPackage else {
          throw Misuse(text: "no key package")
        }
        let commit = try creator.commit([.add(package)])
        _ = commit.message.encoded
        guard let welcome = commit.welcome else { throw Misuse(text: "no Welcome") }
        let bytes = MLSMessage(welcome).encoded
        try creator.merge(commit.accepted())
        return bytes
      }
      _ = try join.add {
        try Group(joining: try Work.welcome(welcome), [package], policy: policy(clear: false))
      }
    }
    return [("add", add.divided(by: count)), ("join", join.divided(by: count))]
  }

  private static func welcome(_ bytes: [UInt8]) throws -> Welcome {
    guard let welcome = try MLSMessage(decoding: bytes).welcome else {
      throw Misuse(text: "no Welcome")
    }
    return welcome
  }

  private static func follow(_ member: inout Group, _ bytes: [UInt8]) throws {
    guard case .commit(let staged) = try member.receive(MLSMessage(decoding: bytes)) else {
      throw Misuse(text: "no commit")
    }
    try member.merge(staged)
  }
}

extension Spent {
  func divided(by count: Int) -> Spent {
    Spent(clock: clock / Double(count), processor: processor / Double(count))
  }
}
