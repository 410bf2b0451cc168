public import Base

/// Some bytes of an encoded `LinkMail`. The mail takes effect with its last part.
public struct MailPart: Sendable {
  /// The same in all parts of one mail.
  public var transfer: UInt64
  public var offset: UInt32
  public var isLast: Bool
  public var bytes: Bytes

  public init(transfer: UInt64, offset: UInt32, isLast: Bool, bytes: Bytes) {
    self.transfer = transfer
    self.offset = offset
    self.isLast = isLast
    self.bytes = bytes
  }
}

/// Joins the parts that one peer sends. It holds at most `Limits.linkQueueBytes`, which is twice what waits at a sender.
public struct MailAssembly {
  private var open: [UInt64: [UInt8]] = [:]
  private var bytes: Int = 0

  public init() {}

  /// Returns the mail that the part completes. After an error, the link must begin anew.
  public mutating func receive(_ part: MailPart) throws(ReadError) -> LinkMail? {
    var joined: [UInt8] = open.removeValue(forKey: part.transfer) ?? []
    bytes += part.bytes.count
    guard joined.count == part.offset, part.isLast || part.bytes.count >= MailTurns.partBytes,
      joined.count + part.bytes.count <= Limits.messageBytes + Limits.linkHeadBytes,
      bytes <= Limits.linkQueueBytes
    else { throw .malformed }
    unsafe part.bytes.withUnsafeBytes { unsafe joined.append(contentsOf: $0) }
    guard part.isLast else {
      open[part.transfer] = joined
      return nil
    }
    bytes -= joined.count
    return try unsafe Bytes(joined).withUnsafeBytes(Self.decode)
  }

  private static func decode(_ bytes: UnsafeRawBufferPointer) throws(ReadError) -> LinkMail {
    var reader = unsafe ByteReader(bytes)
    let mail = try LinkMail(&reader)
    if case .part = mail { throw .malformed }
    guard reader.atEnd else { throw .malformed }
    return mail
  }
}
