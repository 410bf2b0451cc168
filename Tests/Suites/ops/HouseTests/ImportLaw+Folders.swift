import Testing

extension ImportLaw {
  /// A folder that was moved has no files, and would keep every rule without a word.
  @Test("Every folder that the law names has sources")
  func namedFolders() {
    for folder in Self.pure.map(\.room) + Self.adapters + Self.coldEdges + Self.relaySide {
      #expect(!Repository.files(under: folder, suffix: ".swift").isEmpty, "no sources in \(folder)")
    }
  }
}
