internal import Base
internal import Settings

/// Reads a point in time from a command line.
enum TimeArgument {
  /// Accepts a duration before `now`, a time of RFC 3339, or a date, which means its midnight in UTC.
  static func unixNanoseconds(_ text: String, at now: Instant) -> Int64? {
    if let ago = SettingText.duration(text) { return now.nanoseconds - ago.nanoseconds }
    let full = text.count == 10 ? text + "T00:00:00Z" : text.uppercased()
    guard let day = day(full.prefix(10)), ["T", " "].contains(full.dropFirst(10).first),
      let time = numbers(full.dropFirst(11).prefix(8), as: "00:00:00"),
      time[0] < 24, time[1] < 60, time[2] <= 60
    else { return nil }
    let rest = full.dropFirst(19)
    let fraction = rest.prefix { !"Z+-".contains($0) }
    guard let nanoseconds = nanoseconds(fraction),
      let offset = offsetSeconds(rest[fraction.endIndex...])
    else { return nil }
    let inDay = time[0] * 3_600 + time[1] * 60 + time[2]
    return Int64(day * 86_400 + inDay - offset) * 1_000_000_000 + nanoseconds
  }

  /// Returns the days since 1970, for the years whose nanoseconds fit into 64 bits.
  private static func day(_ text: Substring) -> Int? {
    guard let parts = numbers(text, as: "0000-00-00"), (1970...2261).contains(parts[0]) else {
      return nil
    }
    let date = CivilDate(year: parts[0], month: parts[1], day: parts[2])
    return CivilDate(daysSince1970: date.daysSince1970) == date ? date.daysSince1970 : nil
  }

  private static func nanoseconds(_ fraction: Substring) -> Int64? {
    if fraction.isEmpty { return 0 }
    let digits = fraction.dropFirst()
    guard fraction.first == ".", !digits.isEmpty, digits.allSatisfy(isDigit) else { return nil }
    return Int64((digits + "00000000").prefix(9))
  }

  private static func offsetSeconds(_ zone: Substring) -> Int? {
    if zone == "Z" { return 0 }
    guard let parts = numbers(zone, as: "+00:00") ?? numbers(zone, as: "-00:00"), parts[0] < 24,
      parts[1] < 60
    else { return nil }
    let seconds = parts[0] * 3_600 + parts[1] * 60
    return zone.first == "-" ? -seconds : seconds
  }

  /// Returns the numbers of a text that has a digit for each 0 of `shape`, and otherwise equals it.
  private static func numbers(_ text: Substring, as shape: String) -> [Int]? {
    guard String(text.map { isDigit($0) ? "0" : $0 }) == shape else { return nil }
    return text.split { !isDigit($0) }.compactMap { Int($0) }
  }

  private static func isDigit(_ character: Character) -> Bool {
    character.isASCII && character.isNumber
  }
}
