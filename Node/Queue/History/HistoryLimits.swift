import Base

/// The bounds of what queues remember for operators. Beyond a bound, the oldest item is forgotten unless noted.
enum HistoryLimits {
  /// Ended calls of one queue. Failures get the most, as they are what people look up.
  static let failedCalls = 500
  static let slowCalls = 100
  static let ordinaryCalls = 200
  /// Events of a call before its last lease; the first one always stays.
  static let events = 12
  /// Workers whose streams to one queue have ended.
  static let departedWorkers = 16
  /// The time for which a departed worker is listed, and for which a history outlasts its queue.
  static let retention = Interval.minutes(60)
  /// Histories without a queue on one loop, and those of one tenant among them.
  static let retiredQueues = 1_024
  static let retiredQueuesOfTenant = 128
  /// Unsent calls that one renewal names, and those of one queue; further ones are not shown.
  static let unsentOfCaller = 16
  static let unsentCalls = 64
  /// An unsent call has ended if its caller, which renews every second, has not named it for so long.
  static let unsentSilence = Interval.seconds(3)
  /// Stored calls that a list searches, so that it cannot stall the loop; beyond, the list is marked as incomplete.
  static let scannedCalls = 20_000
  /// Workers that are set aside, and reasons for waiting, in a queue's figures; further ones are not shown.
  static let findings = 16
  /// Bytes of a client's texts; the rest is cut.
  static let nameBytes = 128
  static let versionBytes = 64
}

extension String {
  /// Returns a client's text, cut to so many bytes, with `?` for each character that could control a terminal or reorder a line.
  func displayable(bytes limit: Int) -> String {
    var shown = ""
    for scalar in unicodeScalars {
      guard shown.utf8.count + UTF8.width(scalar) <= limit else { break }
      switch scalar.properties.generalCategory {
      case .control, .format, .lineSeparator, .paragraphSeparator: shown += "?"
      default: shown.unicodeScalars.append(scalar)
      }
    }
    return shown
  }
}
