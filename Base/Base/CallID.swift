/// The id of a call as programs see it: 32 hexadecimal digits that name the call in its queue. If an idempotency key has started
/// a call with another request than its first one, 16 digits of that request's digest follow.
public enum CallID {
  public static let rule: String = "a call's id has 32 or 48 hexadecimal digits"

  /// `laterDigest` 0: the request is its key's first one.
  public static func text(_ id: [UInt8], laterDigest: UInt64) -> String {
    Text.hex(laterDigest == 0 ? id : id + bigEndianBytes(laterDigest))
  }

  /// Returns the bytes by which the queue knows the call; nil: the text is no id.
  public static func stored(_ text: String) -> [UInt8]? {
    guard let bytes = Text.hexDecode(text), bytes.count == 16 || bytes.count == 24 else {
      return nil
    }
    return Array(bytes.prefix(16))
  }
}
