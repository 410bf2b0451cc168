import Base

/// Slows the handler of one lease while its caller does not read.
///
/// A program runs at most a window ahead of the pieces that it knows to be stored, so withholding that news stops the
/// handler. The stream's own window stays open for the worker's other calls. Delaying STORED at the relay instead would
/// fill that window.
struct Backpressure {
  /// From this time on the handler runs freely, so that a slow reader does not make the call miss its deadline.
  var endsAt: Instant
  var isReaderBehind = false
  private var withheld = 0

  init(endsAt: Instant) { self.endsAt = endsAt }

  /// Takes the number of newly stored pieces, and returns the number to report to the program.
  mutating func pass(_ pieces: Int, at now: Instant) -> Int {
    withheld += pieces
    return isReaderBehind && now < endsAt ? 0 : exchange(&withheld, with: 0)
  }
}
