internal import CModuleHost

/// Gives the text to the host, and traps. It shadows Swift's `fatalError`, which drops its text in Embedded Swift.
func fatalError(_ text: String, file: StaticString, line: UInt) -> Never {
  let name = UnsafeBufferPointer(start: file.utf8Start, count: file.utf8CodeUnitCount)
  let words: [UInt8] = Array(name) + ":\(line): \(text)".utf8
  host_print(words, words.count)
  Swift.fatalError()
}
