import Base
import Seeded

/// A target of Tests/Fuzz/fuzz/Core. Embedded Swift cannot keep types in a list. So a new target needs an entry both here
/// and in TargetLists.swift.
struct CoreDecoder {
  static var all: [CoreDecoder] {
    [
      CoreDecoder(CallMessageTarget.self), CoreDecoder(DeframerTarget.self),
      CoreDecoder(HttpAnswerTarget.self), CoreDecoder(WebSocketTarget.self),
      CoreDecoder(SocketTarget.self),
      CoreDecoder(SessionTarget.self), CoreDecoder(JsonTarget.self),
      CoreDecoder(JsonSchemaTarget.self), CoreDecoder(EncodingTarget.self),
      CoreDecoder(PortTarget.self), CoreDecoder(CertificateTarget.self),
      CoreDecoder(SealedTarget.self), CoreDecoder(SignedTarget.self),
      CoreDecoder(AgentWireTarget.self), CoreDecoder(AgentGroupTarget.self),
      CoreDecoder(AgentRowTarget.self), CoreDecoder(ChannelLogTarget.self),
      CoreDecoder(PlantedNarrowing.self),
    ]
  }

  let name: String
  let wantedShare: Int
  let start: (_ seed: UInt64) -> DecoderRun

  private init<Target: FuzzTarget>(_: Target.Type) {
    name = Target.name
    wantedShare = Target.wantedShare
    start = { seed in
      var target = Target()
      return DecoderRun(
        Target.name, seed: seed, Mutator(corpus: target.corpus, words: target.words)
      ) { input, origin, random in
        do throws(Finding) {
          return try target.run(input, origin: origin, &random)
        } catch {
          invariantFailure(error.text)
        }
      }
    }
  }
}

/// The inputs of one decoder and seed. They are those of the native fuzzer.
final class DecoderRun {
  typealias Decode = (UnsafeRawBufferPointer, _ origin: Int, inout SimRandom) -> Bool

  private(set) var mutator: Mutator
  private(set) var number: UInt64 = 0
  private let name: String
  private let seed: UInt64
  private let decode: Decode

  init(_ name: String, seed: UInt64, _ mutator: Mutator, _ decode: @escaping Decode) {
    self.name = name
    self.seed = seed
    self.mutator = mutator
    self.decode = decode
  }

  /// Returns whether the decoder has accepted the input.
  func run(_ number: UInt64) -> Bool {
    self.number = number
    var (origin, random) = mutator.make(number, for: name, seed: seed)
    return decode(mutator.bytes, origin, &random)
  }
}

/// A decoder that is wrong on purpose: its sum overflows only where `Int` has 32 bits.
private struct PlantedNarrowing: FuzzTarget {
  static let name = "planted-narrowing"
  let corpus: [[UInt8]] = [[0, 0, 0, 1, 7]]

  func run(_ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom) -> Bool {
    4 + Int(clamping: UInt32(bigEndianBytes: input.prefix(4))) == input.count
  }
}
