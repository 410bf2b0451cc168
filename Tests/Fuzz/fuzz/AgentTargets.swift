import AgentKit
import Base
import BaseCrypto
import MLS
import MLSCrypto
import Seeded

/// Everything of MLS that comes from others: messages and the types in them. What is accepted is written again as it came.
struct AgentWireTarget: FuzzTarget {
  static let name = "agent-wire"
  static let wantedShare = 20_000
  let corpus: [[UInt8]]
  private let forms: [WireForm]
  let words: [[UInt8]] = [
    [0, 1, 0, 1], [0, 1, 0, 2], [0, 1, 0, 3], [0, 1, 0, 4], [0, 1, 0, 5], [0x40, 0x40],
    [0x80, 0, 0x40, 0], [0xbf, 0xff, 0xff, 0xff], [0xc0], [0, 1, 3, 0x62, 0x6f, 0x62],
    [0xff, 0xff, 0xff, 0xff],
  ]

  init() {
    // Keys of our own messages differ in each run; inputs made from the others can be replayed.
    var seeds = AgentSeeds.load(atMost: 16_384)
    if seeds.isEmpty { seeds = AgentWireTarget.own() }
    seeds.append((.requiredCapabilities, [2, 0, 1, 0, 2, 0, 1]))
    seeds.append((.externalSender, [2, 1, 2, 0, 1, 1, 9]))
    corpus = seeds.map(\.bytes)
    forms = seeds.map(\.form)
  }

  /// Made by our library: all formats, and the parts that stand in them.
  private static func own() -> [(form: WireForm, bytes: [UInt8])] {
    do {
      let alice = try package("alice")
      let bob = try package("bob")
      var group = try Group(
        creating: [7], alice, policy: MembersPolicy(sendsPublicHandshakes: true))
      var out = [(WireForm.message, MLSMessage(bob.package).encoded)]
      let adding = try group.commit([.add(bob.package)])
      out.append((.message, adding.message.encoded))
      if let welcome = adding.welcome { out.append((.message, MLSMessage(welcome).encoded)) }
      try group.merge(adding.accepted())
      out.append((.message, try group.encrypt([1, 2, 3]).encoded))
      out.append((.message, MLSMessage(try group.info()).encoded))
      group.policy.sendsPublicHandshakes = false
      out.append((.message, try group.commit().message.encoded))
      return out
    } catch {
      Child.say("no group: \(error)")
      return []
    }
  }

  static func package(_ name: String) throws -> KeyPackageSecrets {
    try KeyPackageSecrets(
      try .generate(.x25519Aes128Ed25519), credential: .basic(identity: Array(name.utf8)),
      notBefore: 0, notAfter: .max)
  }

  mutating func run(
    _ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom
  ) throws(Finding) -> Bool {
    let bytes = Array(input)
    let form =
      random.oneIn(16) ? WireForm.allCases[random.below(WireForm.allCases.count)] : forms[origin]
    guard let again = form.again(bytes) else { return false }
    // Some libraries give key packages out without the head of a message: they get one.
    let isBare = form == .message && again.count == bytes.count + 4
    try check(again == (isBare ? [0, 1, 0, 5] : []) + bytes, "\(form) is written in other bytes")
    return true
  }
}

/// Rows of an agent's directory, as a damaged or forged one would have them.
struct AgentRowTarget: FuzzTarget {
  static let name = "agent-rows"
  let corpus: [[UInt8]]
  private let forms: [StoredForm]

  init() {
    let samples = (try? StoredForm.samples()) ?? []
    corpus = samples.map { $0.row.withUnsafeBytes { Array($0) } }
    forms = samples.map(\.form)
  }

  mutating func run(
    _ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom
  ) throws(Finding) -> Bool {
    let form = forms[origin]
    guard let written = form.again(Secret(Array(input))) else { return false }
    guard let again = form.again(written) else {
      throw Finding("a row of \(form) that was read and written is not read again")
    }
    // Keys of a group are written in any order, and bytes that are no text in a name's place are mended.
    let isSame =
      [.whole, .frame, .keys].contains(form) || written.equals(again.withUnsafeBytes { Array($0) })
    try check(isSame && written.count == again.count, "\(form) changes each time it is written")
    return true
  }
}

/// Signals between agents in a channel, and letters in an agent's contact channel.
struct AgentSignalTarget: FuzzTarget {
  static let name = "agent-signals"
  let corpus: [[UInt8]]
  private let forms: [SentForm]

  init() {
    let samples = (try? SentForm.samples()) ?? []
    corpus = samples.map(\.bytes)
    forms = samples.map(\.form)
  }

  mutating func run(
    _ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom
  ) throws(Finding) -> Bool {
    let form = forms[origin]
    let bytes = Array(input)
    guard let again = form.again(bytes) else { return false }
    // Later versions may say more than that somebody leaves, or that a channel is over.
    try check(
      again == bytes || form == .signal && bytes.starts(with: again),
      "\(form) is written in other bytes")
    return true
  }
}

/// The frame around payloads of A2A, MCP and others. Its header is JSON, so another text may say the same.
struct EnvelopeTarget: FuzzTarget {
  static let name = "agent-envelope"
  let corpus: [[UInt8]] = [
    Envelope(.a2a, contentType: "application/json", payload: Array("{\"parts\":[]}".utf8)).encoded,
    Envelope(
      .mcp, contentType: "text/plain", payload: [1, 2, 3],
      metadata: ["n": .number(1), "s": .string("x")]
    ).encoded,
    Envelope(.raw, contentType: "", payload: []).encoded,
  ]
  let words: [[UInt8]] = ["\"md\":", "\"p\":", "[[[[", "{\"a\":", "1e999", "\\ud800"].map {
    Array($0.utf8)
  }

  mutating func run(
    _ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom
  ) throws(Finding) -> Bool {
    guard let read = Envelope(decoding: Array(input)) else { return false }
    try check(Envelope(decoding: read.encoded) == read, "an envelope changes when it is written")
    return true
  }
}

/// Changed messages of a group at one of its members: each is refused, and the group stays as it is. The group is new in each
/// run, so a finding tells its bytes.
struct AgentGroupTarget: FuzzTarget {
  static let name = "agent-group"
  static let wantedShare = 0
  private final class Member {
    var group: Group
    init(_ group: consuming Group) { self.group = group }
  }
  private var bob: Member?
  private(set) var corpus: [[UInt8]] = []

  init() {
    do {
      let policy = MembersPolicy(sendsPublicHandshakes: true)
      let packages = (try AgentWireTarget.package("alice"), try AgentWireTarget.package("bob"))
      var alice = try Group(creating: [7], packages.0, policy: policy)
      let adding = try alice.commit([.add(packages.1.package)])
      guard let welcome = adding.welcome else { return }
      try alice.merge(adding.accepted())
      bob = Member(try Group(joining: welcome, [packages.1], policy: policy))
      corpus = [
        try alice.commit().message.encoded, try alice.encrypt([1, 2, 3]).encoded,
        try alice.commit([.add(try AgentWireTarget.package("carol").package)]).message.encoded,
      ]
      alice.policy.sendsPublicHandshakes = false
      corpus.append(try alice.commit().message.encoded)
      corpus.append(try alice.proposeUpdate().encoded)
    } catch {
      Child.say("no group: \(error)")
    }
  }

  mutating func run(
    _ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom
  ) throws(Finding) -> Bool {
    let bytes = Array(input)
    guard let bob, !corpus.contains(bytes), let message = try? MLSMessage(decoding: bytes) else {
      return false
    }
    let before = bob.group.authenticator
    do throws(MLSError) {
      _ = try bob.group.receive(message)
    } catch {
      try check(
        bob.group.authenticator == before, "a refused message changes the group: \(Text.hex(input))"
      )
      return false
    }
    throw Finding("a changed message of seed \(origin) is taken: \(Text.hex(input))")
  }
}
