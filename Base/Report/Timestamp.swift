public import Base
internal import CSys

/// RFC 3339 in UTC, without Foundation: log lines and audit entries are stamped on every thread.
public enum Timestamp {
  /// The wall clock now.
  public static func now() -> Instant { Instant(nanoseconds: sys_wall_ns()) }

  /// The clock for deadlines, which nobody sets.
  public static func monotonic() -> Instant { Instant(nanoseconds: sys_monotonic_ns()) }

  /// `2026-11-21T04:02:25.123Z`.
  public static func text(_ wall: Instant) -> String {
    let milliseconds = floorDivide(wall.nanoseconds, 1_000_000)
    let seconds = floorDivide(milliseconds, 1_000)
    let day = floorDivide(seconds, 86_400)
    let inDay = seconds - day * 86_400
    let time = [inDay / 3_600, inDay / 60 % 60, inDay % 60].map { Text.padded($0, 2) }
    return "\(CivilDate(daysSince1970: Int(day)).text)T\(time.joined(separator: ":"))"
      + ".\(Text.padded(milliseconds - seconds * 1_000, 3))Z"
  }

  private static func floorDivide(_ a: Int64, _ b: Int64) -> Int64 {
    a / b - (a % b < 0 ? 1 : 0)
  }
}
