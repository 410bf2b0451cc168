/// Whether this node was forgotten, and how it comes back.
struct RemovalState {
  private(set) var isOn = false
  /// A member refuses this node as forgotten, and the host of the metadata has not answered since.
  private(set) var word: String?
  /// Syncs in a row since that word that were not answered.
  private var unanswered = 0
  /// How often the host of the metadata has answered as it answers nodes of the cluster.
  private(set) var timesTaken = 0
  /// The incarnation that membership begins with when the node is taken in again; 0: it never was.
  var incarnation: UInt64 = 0
  /// The host of the metadata was asked since the exile began; answers to earlier questions say
  /// nothing.
  private var hasAsked = false
  private var isTaken = false

  mutating func begin() {
    isOn = true
    hasAsked = false
    isTaken = false
    word = nil
    unanswered = 0
  }

  /// A member refuses what was sent to it when the host of the metadata had answered so many times. Who lags behind a
  /// later answer than that says nothing.
  mutating func receiveWord(_ text: String, sentAfter times: Int) {
    if times == timesTaken { word = text }
  }

  /// The host of the metadata did not answer. What a member said counts with the second time in a row: it may lag behind
  /// the host, and one answer is lost easily.
  mutating func receiveUnanswered() -> String? {
    guard let word else { return nil }
    unanswered += 1
    return unanswered >= 2 ? word : nil
  }

  mutating func noteAsked() { hasAsked = isOn }

  /// The host of the metadata answered as it answers nodes of the cluster.
  mutating func receiveTaken() {
    word = nil
    unanswered = 0
    timesTaken += 1
    if isOn, hasAsked { isTaken = true }
  }

  var mayEnd: Bool { isOn && isTaken }

  mutating func end() { isOn = false }
}
