internal import Base

extension StringProtocol {
  /// Without whitespace and byte order marks at both ends.
  package var trimmed: String {
    let scalars: String.UnicodeScalarView = String(self).unicodeScalars
    guard let first = scalars.firstIndex(where: { !$0.isBlank }),
      let last = scalars.lastIndex(where: { !$0.isBlank })
    else { return "" }
    return String(scalars[first...last])
  }
}
