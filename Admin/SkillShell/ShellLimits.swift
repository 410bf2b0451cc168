/// The bounds of `posthouse skill`.
enum ShellLimits {
  /// Commands at a time. Each has a thread and six descriptors, and a process may usually open 1,024 files.
  static let concurrency = 128
  /// The default of `--max-size`.
  static let payloadBytes = 64 << 20
  /// Bytes of a part of streamed text or bytes, which is one piece of a call. A longer line is split.
  static let partBytes = 1 << 20
  /// Bytes of a line of a command's standard error. A longer one is split.
  static let errorLineBytes = 4 << 10
  /// Bytes of a file to send. Its Base64 then fills the largest request.
  static let fileBytes: Int = 768 << 20
  /// Files that one command saves. A further one fails with `output_lost`.
  static let savedFiles: Int = 100_000
  /// Bytes of a saved file's name, which leaves space for a number. A longer name loses its start.
  static let fileNameBytes: Int = 240
  /// The nesting of a JSON value; a deeper one is an error.
  static let jsonDepth = 256
  /// The largest `--limit`, and the skills in one request to the catalogue.
  static let searchResults = 1_000_000
  static let pageSize = 100
  /// Characters of a description in the table of a search; `-o wide` has the rest.
  static let summaryCharacters = 80
}
