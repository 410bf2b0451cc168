internal import Base
internal import CStemmer

/// Snowball's stemmers. A record does not state its language, so a word's script chooses the stemmer.
public enum Stemmer {
  /// Returns a lower-case word without its ending, by Russian rules for Cyrillic and by English rules otherwise. On any thread.
  @Sendable public static func stem(_ word: String) -> String {
    guard let first = word.unicodeScalars.first else { return word }
    let language = (0x400...0x4ff).contains(first.value) ? "russian" : "english"
    // A stemmer is not thread-safe, and a new one costs only a few small allocations.
    guard let stemmer = sb_stemmer_new(language, "UTF_8") else {
      invariantFailure("libstemmer cannot create its \(language) stemmer")
    }
    defer { sb_stemmer_delete(stemmer) }
    var word = word
    guard let stem = word.withUTF8({ sb_stemmer_stem(stemmer, $0.baseAddress, Int32($0.count)) })
    else { invariantFailure("libstemmer is out of memory") }
    let bytes = UnsafeBufferPointer(start: stem, count: Int(sb_stemmer_length(stemmer)))
    // Version 2.2 undoubles `adding` to `ad`, which then misses `add`. Likewise `erred` and `egged`.
    if bytes.count == 2, "aeo".unicodeScalars.contains(first),
      word.utf8.dropFirst(2).first == bytes[1]
    {
      return String(word.prefix(3))
    }
    return String(decoding: bytes, as: UTF8.self)
  }
}
