public import Base
public import Engine

/// MLS messages with clear parts as RFC 9420 has them, and filling for the rest: all that a relay can read.
public enum GroupBytes {
  /// `opaque<V>`.
  public static func vector(_ bytes: [UInt8]) -> [UInt8] {
    let count = bytes.count
    if count < 64 { return [UInt8(count)] + bytes }
    if count < 1 << 14 { return [0x40 | UInt8(count >> 8), UInt8(count & 0xff)] + bytes }
    return bigEndianBytes(UInt32(count) | 0x8000_0000) + bytes
  }

  /// A KeyPackageRef that follows from a number.
  public static func reference(_ number: UInt64) -> [UInt8] {
    (0..<4).flatMap { bigEndianBytes(number &* 0x9e37_79b9_7f4a_7c15 &+ $0) }
  }

  public static func welcome(for references: [[UInt8]], filling: [UInt8] = [1, 2, 3]) -> [UInt8] {
    let secrets = references.flatMap {
      vector($0) + vector([UInt8](repeating: 7, count: 32))
        + vector([UInt8](repeating: 8, count: 84))
    }
    return [0, 1, 0, 3, 0, 1] + vector(secrets) + vector(filling)
  }

  public static func groupInfo(
    epoch: UInt64, group: [UInt8] = [9, 9], filling: [UInt8] = [1, 2, 3]
  ) -> [UInt8] {
    [0, 1, 0, 4, 0, 1, 0, 1] + vector(group) + bigEndianBytes(epoch) + filling
  }

  /// A PublicMessage with a commit of a member.
  public static func commit(
    epoch: UInt64, group: [UInt8] = [9, 9], filling: [UInt8] = [1, 2, 3]
  ) -> [UInt8] {
    [0, 1, 0, 1] + vector(group) + bigEndianBytes(epoch) + [1, 0, 0, 0, 0, 0, 3] + filling
  }

  /// A bundle with one Welcome for these numbers, and a GroupInfo of an epoch if one is named.
  public static func bundle(
    _ numbers: [UInt64] = [], info epoch: UInt64? = nil, filling: [UInt8] = [1, 2, 3]
  ) -> GroupRequest {
    let welcomes =
      numbers.isEmpty ? [] : [welcome(for: numbers.map { reference($0) }, filling: filling)]
    let info = epoch.map { groupInfo(epoch: $0, filling: filling) } ?? []
    guard let made = try? CommitBundle(welcomes: welcomes, groupInfo: info) else {
      preconditionFailure("a bundle that is not read")
    }
    return GroupRequest(.bundle(made))
  }
}

extension EngineRig {
  /// A request that brings no message: a question, or a repair.
  public func ask(
    _ index: Int, _ ref: ChannelRef, _ kind: GroupRequest.Kind, as principal: Principal? = nil,
    token: UInt64 = 1
  ) {
    turn {
      $0.receivePublish(
        EngineRig.session(index), kind: .service,
        principal: principal ?? EngineRig.principal(ref.org), channel: ref,
        GroupRequest.publication(kind, token: token), at: $1)
    }
  }

  /// Asks for the Welcome of a number.
  public func askWelcome(
    _ index: Int, _ ref: ChannelRef, _ number: UInt64, after: UInt64 = 0, waits: Bool = false,
    as principal: Principal? = nil
  ) {
    let kind = GroupRequest.Kind.welcome(
      reference: GroupBytes.reference(number), after: after, waits: waits)
    ask(index, ref, kind, as: principal)
  }
}
