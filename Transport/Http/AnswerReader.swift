internal import Base

/// Reads the answer to one request over HTTP/1.1 (RFC 9112), up to a number of bytes. Pure.
package struct AnswerReader {
  private enum State {
    case head, sized(Int), toEnd, chunkSize, chunk(Int), chunkEnd, trailers, done
  }

  private var state = State.head
  /// The bytes of a line, or of the head, that have come.
  private var line: [UInt8] = []
  package private(set) var answer = WebAnswer(status: 0)
  private let most: Int
  private let isHead: Bool
  private static let headBytes = 64 << 10

  package init(most: Int, isHead: Bool) {
    self.most = most
    self.isHead = isHead
  }

  package var isDone: Bool { if case .done = state { true } else { false } }
  /// The answer is whole if the connection ends here.
  var isWholeAtEnd: Bool { if case .toEnd = state { true } else { isDone } }

  package var resultAtEnd: Result<WebAnswer, WebFault> {
    isWholeAtEnd
      ? .success(answer) : .failure(WebFault("the server closed the connection too soon"))
  }

  package mutating func receive(_ bytes: UnsafeRawBufferPointer) throws(WebFault) {
    var at = 0
    while at < bytes.count {
      switch state {
      case .done: return
      case .head:
        line.append(bytes[at])
        at += 1
        if line.count > Self.headBytes { throw WebFault("the answer's head is too long") }
        if line.suffix(2) == [10, 10] || line.suffix(4) == [13, 10, 13, 10] { try takeHead() }
      case .sized(let left), .chunk(let left):
        let count = min(left, bytes.count - at)
        try take(UnsafeRawBufferPointer(rebasing: bytes[at..<at + count]))
        at += count
        if case .chunk = state {
          state = left == count ? .chunkEnd : .chunk(left - count)
        } else {
          state = left == count ? .done : .sized(left - count)
        }
      case .toEnd:
        try take(UnsafeRawBufferPointer(rebasing: bytes[at...]))
        return
      case .chunkSize, .chunkEnd, .trailers:
        line.append(bytes[at])
        at += 1
        if line.count > 4_096 { throw WebFault("a chunk's line is too long") }
        if line.last == 10 { try takeLine() }
      }
    }
  }

  private mutating func take(_ bytes: UnsafeRawBufferPointer) throws(WebFault) {
    if answer.body.count + bytes.count > most {
      throw WebFault("the answer has more than \(most) bytes", isPermanent: true)
    }
    answer.body.append(contentsOf: bytes)
  }

  private mutating func takeLine() throws(WebFault) {
    let text = String(decoding: line, as: UTF8.self).trimmedBlanks
    line = []
    switch state {
    case .chunkEnd: state = .chunkSize
    case .trailers: if text.isEmpty { state = .done }
    default:
      let digits = text.prefix { $0 != ";" }.trimmedBlanks
      guard let size = Int(digits, radix: 16), size >= 0 else {
        throw WebFault("a chunk's size is malformed")
      }
      state = size == 0 ? .trailers : .chunk(size)
    }
  }

  private mutating func takeHead() throws(WebFault) {
    let lines = String(decoding: line, as: UTF8.self).split(whereSeparator: { $0.isNewline })
    line = []
    let words = (lines.first ?? "").split(separator: " ", maxSplits: 2)
    guard words.count >= 2, words[0].hasPrefix("HTTP/1."), let status = Int(words[1]),
      (100...599).contains(status)
    else {
      var fault = WebFault("the server does not speak HTTP/1.1")
      fault.reason = .noSharedProtocol
      throw fault
    }
    answer.headers = []
    for line in lines.dropFirst() {
      guard let colon = line.firstIndex(of: ":") else { continue }
      let value = line[line.index(after: colon)...].trimmedBlanks
      answer.headers.append((String(line[..<colon]).lowercasedAscii, value))
    }
    answer.status = status
    if status < 200 { return }
    if isHead || status == 204 || status == 304 {
      state = .done
    } else if answer.header("transfer-encoding")?.lowercasedAscii.includes("chunked") == true {
      state = .chunkSize
    } else if let text = answer.header("content-length") {
      guard let length = Int(text), length >= 0 else {
        throw WebFault("the answer's length is malformed")
      }
      if length > most {
        throw WebFault("the answer has more than \(most) bytes", isPermanent: true)
      }
      state = length == 0 ? .done : .sized(length)
    } else {
      state = .toEnd
    }
  }
}

extension StringProtocol {
  fileprivate var trimmedBlanks: String {
    let isBlank = { (c: Character) in c == " " || c == "\t" || c == "\r" || c == "\n" || c == "\r\n"
    }
    return String(drop(while: isBlank).reversed().drop(while: isBlank).reversed())
  }
}
