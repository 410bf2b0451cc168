internal import Base

/// `YYYY-MM-DD` as days since 1970-01-01.
public enum CalendarDay {
  public static func read(_ text: String) -> UInt32? {
    let parts = text.split(separator: "-", omittingEmptySubsequences: false)
    guard text.utf8.count == 10, parts.count == 3,
      text.utf8.allSatisfy({ (0x30...0x39).contains($0) || $0 == 0x2d }),
      let year = Int(parts[0]), let month = Int(parts[1]), let day = Int(parts[2]), year >= 1970
    else { return nil }
    let count = CivilDate(year: year, month: month, day: day).daysSince1970
    // A day that does not exist comes back as another.
    guard count >= 0, write(UInt32(count)) == text else { return nil }
    return UInt32(count)
  }

  public static func write(_ day: UInt32) -> String { CivilDate(daysSince1970: Int(day)).text }
}
