internal import Base
internal import Report

/// Writes times, sizes and lists for people.
public enum Readable {
  /// `2026-11-21T04:02:25Z`, or `-` for none.
  public static func time(_ unixNanoseconds: Int64) -> String {
    if unixNanoseconds == 0 { return "-" }
    let text = Timestamp.text(Instant(nanoseconds: unixNanoseconds))
    return String(text.dropLast(5)) + "Z"
  }
  /// With milliseconds.
  public static func exactTime(_ unixNanoseconds: Int64) -> String {
    unixNanoseconds == 0 ? "-" : Timestamp.text(Instant(nanoseconds: unixNanoseconds))
  }
  /// `1.5 GiB`: rounded, for people; JSON has the bytes.
  public static func size(_ bytes: UInt64) -> String {
    for (unit, size) in [
      ("TiB", UInt64(1) << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10),
    ]
    where bytes >= size {
      let tenths = (Double(bytes) / Double(size) * 10).rounded() / 10
      return "\(tenths) \(unit)"
    }
    return "\(bytes) B"
  }
  /// Names a queue's log, `acme//quote`, by its skill. A lane's log keeps its name, because three parts would name a channel.
  public static func name(stored text: String) -> String {
    guard let queue = QueueName(log: text), queue.lane == nil else { return text }
    return queue.description
  }
  /// Joins with commas; `-` for an empty list.
  public static func list(_ texts: [String]) -> String {
    texts.isEmpty ? "-" : texts.joined(separator: ", ")
  }
}
