import Base
import BaseCrypto
import P2P
import Seeded

/// What peers say of themselves: the first byte says which message follows. What is read is written again as it was.
struct PeerWordsTarget: FuzzTarget {
  static let name = "peer-words"
  static let wantedShare = 50_000
  let corpus: [[UInt8]]
  let words: [[UInt8]] = [
    [8, 1, 0x12, 0x20], [0xa5, 3], [0x91, 2], [0xcd, 3], [0, 36], [0x12, 32],
  ]

  init() {
    guard let key = Ed25519Key(seed: Secret([UInt8](repeating: 5, count: 32))) else {
      preconditionFailure("no key for the corpus")
    }
    let identity = PeerIdentity(key)
    var identify = Identify()
    identify.key = identity.publicKey
    identify.protocols = ["/a", "/ipfs/ping/1.0.0"]
    let texts = [
      "/ip4/127.0.0.1/tcp/4001/p2p/\(identity.id)", "/ip6/::1/udp/1/quic-v1", "/unix/a/b",
      "/dns4/example.org/tcp/443/wss/p2p-circuit",
    ]
    identify.addresses = texts.compactMap { try? Multiaddr($0) }
    let payload = NoisePayload(identity, noiseKey: [1], muxers: ["/yamux/1.0.0"])
    corpus =
      identify.addresses.map { [0] + $0.bytes } + texts.map { [1] + Array($0.utf8) } + [
        [2] + identity.publicKey.encoded, [3] + identity.id.bytes,
        [4] + Array(identity.id.description.utf8), [4] + Array(identity.id.cid.utf8),
        [5] + payload.bytes, [6] + identify.delimited,
      ]
  }

  mutating func run(
    _ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom
  ) throws(Finding) -> Bool {
    guard let kind = input.first else { return false }
    let bytes = Array(input.dropFirst())
    let text = String(decoding: bytes, as: UTF8.self)
    switch kind {
    case 0, 1:
      guard let read = try? kind == 0 ? Multiaddr(bytes: bytes) : Multiaddr(text) else {
        return false
      }
      try check(kind == 1 || read.bytes == bytes, "an address is written otherwise")
      try check((try? Multiaddr(bytes: read.bytes)) == read, "\(read) is not read again")
      try check((try? Multiaddr(read.description)) == read, "\(read) is not read as text")
    case 2:
      guard let key = try? PeerKey(encoded: bytes) else { return false }
      try check(key.encoded == bytes, "a key is written otherwise")
      try check(!key.verify([1], of: [2]), "a signature of one byte")
    case 3, 4:
      guard let id = try? kind == 3 ? PeerID(bytes: bytes) : PeerID(text) else { return false }
      try check((try? PeerID(id.description)) == id, "\(id) is not read again")
      try check((try? PeerID(id.cid)) == id, "\(id.cid) is not read again")
    case 5:
      guard let payload = try? NoisePayload(bytes: bytes) else { return false }
      try check((try? NoisePayload(bytes: payload.bytes)) == payload, "a payload changes")
    default:
      var reader = IdentifyReader()
      guard (try? reader.receive(bytes)) != nil, let read = try? reader.finish() else {
        return false
      }
      try check(read.addresses.count + read.protocols.count <= bytes.count, "more than was said")
    }
    return true
  }
}

/// A peer's frames: however they are cut, the same happens, and no more is kept than the bounds allow.
struct YamuxTarget: FuzzTarget {
  static let name = "yamux"
  static let wantedShare = 50_000
  let corpus: [[UInt8]]
  let words: [[UInt8]] = [
    [0, 0, 0, 1, 0, 0, 0, 1, 0, 0, 0, 2, 7, 7], [0, 1, 0, 8, 0, 0, 0, 1, 0, 0, 0, 0],
    [0, 1, 0, 0, 0, 0, 0, 1, 0xff, 0xff, 0xff, 0xff],
  ]

  init() {
    func frame(_ frame: YamuxFrame, _ body: [UInt8] = []) -> [UInt8] {
      var out: [UInt8] = []
      frame.append(to: &out)
      return out + body
    }
    let opening = frame(YamuxFrame(.window, .opens, stream: 1))
    let body = [UInt8](repeating: 9, count: 40)
    corpus = [
      opening + frame(YamuxFrame(.data, .ends, stream: 1, length: 40), body),
      frame(YamuxFrame(.data, [.opens, .ends], stream: 3, length: 40), body) + opening,
      opening + frame(YamuxFrame(.window, .resets, stream: 1)) + opening,
      frame(YamuxFrame(.ping, .opens, length: 5)) + frame(YamuxFrame(.ping, .ack, length: 5)),
      opening + frame(YamuxFrame(.window, stream: 1, length: 99)) + frame(YamuxFrame(.goAway)),
    ]
  }

  /// What happened, pieces of a stream's bytes joined, then how it ended.
  private struct Result: Equatable {
    var events: [Yamux.Event] = []
    var fault: PeerFault?
    var answers: [UInt8] = []

    mutating func add(_ event: Yamux.Event) {
      if case .bytes(let id, let more) = event, case .bytes(id, let before) = events.last {
        events[events.count - 1] = .bytes(id, before + more)
      } else {
        events.append(event)
      }
    }
  }

  private func result(_ bytes: [UInt8], _ size: () -> Int) -> Result {
    var mux = Yamux(isDialer: false)
    var result = Result()
    var rest = bytes[...]
    while !rest.isEmpty, result.fault == nil {
      let part = rest.prefix(size())
      rest = rest.dropFirst(part.count)
      var events: [Yamux.Event] = []
      do throws(PeerFault) {
        try mux.receive(part, &events)
      } catch {
        result.fault = error
      }
      for event in events { result.add(event) }
    }
    var events: [Yamux.Event] = []
    mux.fill(&result.answers, limit: 1 << 20, &events)
    return result
  }

  mutating func run(
    _ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom
  ) throws(Finding) -> Bool {
    let bytes = Array(input)
    let whole = result(bytes) { bytes.count }
    var dice = random
    let pieces = result(bytes) { 1 + dice.below(20) }
    try check(
      whole == pieces, "cut in pieces: \(pieces.events.count) events, not \(whole.events.count)")
    try check(whole.answers.count <= 2 * bytes.count + 12, "more is answered than was asked")
    return whole.fault == nil && !whole.events.isEmpty
  }
}

/// The first bytes of a stranger: they agree on a protocol, or end.
struct PeerTalkTarget: FuzzTarget {
  static let name = "multistream"
  static let wantedShare = 50_000
  let corpus: [[UInt8]]
  let words: [[UInt8]] = [[3] + Array("na\n".utf8), [4] + Array("/b\n".utf8), [0x80, 1], [0x0a]]

  init() {
    corpus = [["/b"], ["/a", "/b"], ["/c", "/a", "/b"]].map { names in
      // As a dialer speaks when it does not wait for answers.
      Multistream(proposing: [names[0]]).output
        + names.dropFirst().flatMap { [UInt8($0.utf8.count + 1)] + Array("\($0)\n".utf8) }
    }
  }

  mutating func run(
    _ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom
  ) throws(Finding) -> Bool {
    var whole = Multistream(offering: ["/b"])
    var rest = Array(input)[...]
    let step = try? whole.receive(&rest)
    var pieces = Multistream(offering: ["/b"])
    var last: Multistream.Step? = .waits
    for byte in input where last == .waits {
      var part = [byte][...]
      last = try? pieces.receive(&part)
    }
    try check(last == step, "cut in pieces it comes to \(String(describing: last))")
    try check(pieces.output == whole.output, "cut in pieces the answers differ")
    return step == .agreed("/b")
  }
}

/// Requests and answers of relays, and of peers that look for each other: the first byte says which. What is read is read again
/// as it was written.
struct PeerRequestTarget: FuzzTarget {
  static let name = "peer-requests"
  static let wantedShare = 50_000
  let corpus: [[UInt8]]
  let words: [[UInt8]] = [[8, 1], [8, 2], [0x12, 2], [0xc0, 12], [0x28, 0x64]]

  init() {
    guard let key = Ed25519Key(seed: Secret([UInt8](repeating: 5, count: 32))) else {
      preconditionFailure("no key for the corpus")
    }
    let id = PeerIdentity(key).id
    let place = (try? Multiaddr("/ip4/127.0.0.1/tcp/4001/p2p/\(id)")).map { [$0] } ?? []
    let limit = CircuitLimit(seconds: 1, bytes: 2)
    let reservation = Reservation(expires: 9, addresses: place, voucher: [1])
    func bodies(_ kind: UInt8, _ messages: [[UInt8]]) -> [[UInt8]] {
      messages.map { [kind] + $0.dropFirst($0[0] < 0x80 ? 1 : 2) }
    }
    corpus =
      bodies(
        0, [HopMessage.connect(id).delimited, HopMessage.status(.ok, reservation, limit).delimited])
      + bodies(1, [StopMessage.connect(id, limit).delimited, StopMessage.status(.ok).delimited])
      + bodies(2, [AutoNat.dial(id, place).delimited, AutoNat.answer(.ok, "a").delimited])
      + bodies(4, [HolePunch.connect(place).delimited, HolePunch.sync.delimited])
      + bodies(
        6,
        [
          KadMessage(.getProviders, id.bytes).delimited,
          KadMessage(.findNode, [1], closer: [KadPeer(id, at: place)]).delimited,
          KadMessage(.addProvider, [1], providers: [KadPeer(id, at: place)]).delimited,
        ])
      + [
        [5] + LocalNames.question,
        [5] + LocalNames.answer(name: String(repeating: "a", count: 32), place),
      ]
  }

  mutating func run(
    _ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom
  ) throws(Finding) -> Bool {
    guard let kind = input.first else { return false }
    let bytes = Array(input.dropFirst())
    switch kind {
    case 0: return try again(bytes, { try HopMessage(bytes: $0) }, \.delimited)
    case 1: return try again(bytes, { try StopMessage(bytes: $0) }, \.delimited)
    case 2: return try again(bytes, { try AutoNat(bytes: $0) }, \.delimited)
    case 4: return try again(bytes, { try HolePunch(bytes: $0) }, \.delimited)
    // A longer one is written without some of its peers.
    case 6 where bytes.count < 8 << 10:
      return try again(bytes, { try KadMessage(bytes: $0) }, \.delimited)
    default:
      guard let read = try? LocalNames.read(bytes) else { return false }
      if case .answer(let addresses) = read {
        try check(addresses.allSatisfy { $0.peer != nil }, "an address without its peer")
      }
      return true
    }
  }

  private func again<Message: Equatable>(
    _ bytes: [UInt8], _ read: ([UInt8]) throws -> Message, _ write: (Message) -> [UInt8]
  ) throws(Finding) -> Bool {
    guard let message = try? read(bytes) else { return false }
    // The length takes one byte below 128, two below 16,384, then three.
    let written = write(message)
    let head = written.prefix { $0 >= 0x80 }.count + 1
    try check((try? read(Array(written[head...]))) == message, "\(message) is not read again")
    return true
  }
}
