/// A text that is compared, hashed and ordered by its UTF-8 bytes. Use it as the key for a name that a user chose.
///
/// `String` takes `caf\u{e9}` and `cafe\u{301}` as equal, but the two have different ids and rows.
public struct ExactText: Hashable, Comparable, Sendable, ExpressibleByStringLiteral {
  public let text: String

  public init(_ text: String) { self.text = text }
  public init(stringLiteral text: String) { self.text = text }

  public static func == (a: Self, b: Self) -> Bool { isSameText(a.text, b.text) }

  public static func < (a: Self, b: Self) -> Bool {
    a.text.utf8.lexicographicallyPrecedes(b.text.utf8)
  }

  public func hash(into hasher: inout Hasher) {
    var contiguous = text
    contiguous.withUTF8 { unsafe hasher.combine(bytes: UnsafeRawBufferPointer($0)) }
    // No UTF-8 text has this byte, so it separates the text from the next value.
    hasher.combine(UInt8.max)
  }
}

/// An agent's name within its tenant. Two names are equal only if their bytes are.
public struct AgentName: Hashable, Sendable {
  private let exact: ExactText

  public init(_ text: String) { exact = ExactText(text) }
  public var text: String { exact.text }
}

/// The idempotency key of a call. Two keys are equal only if their bytes are.
public struct IdempotencyKey: Hashable, Sendable {
  private let exact: ExactText

  public init(_ text: String) { exact = ExactText(text) }
  public var text: String { exact.text }
}

/// Whether two texts are the same bytes; `==` would take two encodings of the same accented letter for equal.
@inlinable @inline(__always) public func isSameText(_ a: String, _ b: String) -> Bool {
  let isSame = unsafe a.utf8.withContiguousStorageIfAvailable { x in
    unsafe b.utf8.withContiguousStorageIfAvailable { y in
      unsafe sameBytes(UnsafeRawBufferPointer(x), UnsafeRawBufferPointer(y))
    }
  }
  return (isSame ?? nil) ?? a.utf8.elementsEqual(b.utf8)
}
