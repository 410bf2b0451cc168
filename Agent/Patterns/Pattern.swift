internal import CPcre2

/// Why a text is not a usable regular expression.
public struct PatternError: Error, CustomStringConvertible {
  public var description: String
}

/// A regular expression of ECMA-262 with the `u` flag, matched by PCRE2 within a budget.
/// SAFETY: matching does not change compiled code (pcre2api, "Multithreading").
public final class Pattern: @unchecked Sendable {
  /// The memory for backtracking. A match that needs more is repeated without backtracking.
  private static let heapKibibytes: UInt32 = 16 << 10
  /// Enough for about 160 simultaneous paths of a match without backtracking.
  private static let workspaceWords = 1_000
  /// The DFA matcher uses the stack for each nested assertion or recursion. A pattern nests at most 250 groups.
  private static let dfaDepth: UInt32 = 256

  public let source: String
  private let code: OpaquePointer
  private let hasBackReferences: Bool

  public init(_ source: String) throws(PatternError) {
    // PCRE2's match limit restarts at each position of the subject and ignores the length of a repeat, so it does not bound
    // the time. A callout before each item does.
    let options =
      PCRE2_UTF | PCRE2_AUTO_CALLOUT | PCRE2_NEVER_BACKSLASH_C | PCRE2_DOLLAR_ENDONLY
      | PCRE2_ALLOW_EMPTY_CLASS | PCRE2_MATCH_UNSET_BACKREF
    let text = PatternTranslator.translate(source)
    var status: Int32 = 0
    var offset = 0
    // Patterns for JavaScript exclude surrogates by their range, which PCRE2 refuses by default.
    let context = pcre2_compile_context_create_8(nil)
    defer { pcre2_compile_context_free_8(context) }
    pcre2_set_compile_extra_options_8(context, PCRE2_EXTRA_ALLOW_SURROGATE_ESCAPES)
    guard let code = pcre2_compile_8(text, text.utf8.count, options, &status, &offset, context)
    else {
      var message = [UInt8](repeating: 0, count: 256)
      pcre2_get_error_message_8(status, &message, message.count)
      throw PatternError(description: String(decoding: message.prefix { $0 != 0 }, as: UTF8.self))
    }
    var highestReference: UInt32 = 0
    pcre2_pattern_info_8(code, UInt32(PCRE2_INFO_BACKREFMAX), &highestReference)
    self.source = source
    self.code = code
    hasBackReferences = highestReference > 0
  }

  deinit { pcre2_code_free_8(code) }

  /// Returns whether the pattern matches anywhere in `text`, and subtracts the work from `steps`.
  /// Returns nil if the steps or the memory run out first.
  public func matches(_ text: String, steps: inout Int) -> Bool? {
    guard let result = pcre2_match_data_create_8(1, nil) else { return nil }
    defer { pcre2_match_data_free_8(result) }
    guard let context = pcre2_match_context_create_8(nil) else { return nil }
    defer { pcre2_match_context_free_8(context) }
    pcre2_set_heap_limit_8(context, Self.heapKibibytes)
    pcre2_set_match_limit_8(context, .max)
    let length = text.utf8.count
    var meter = Meter(
      steps: steps - Meter.setupSteps - length / Meter.bytesPerStep,
      chargesCaptures: hasBackReferences)
    let status = withUnsafeMutablePointer(to: &meter) { meter in
      pcre2_set_callout_8(
        context, { $1!.assumingMemoryBound(to: Meter.self).pointee.charge($0!) }, meter)
      let status = pcre2_match_8(code, text, length, 0, PCRE2_NO_UTF_CHECK, result, context)
      guard status == PCRE2_ERROR_HEAPLIMIT else { return status }
      // Each round of a repeated group takes a frame, so megabytes of Base64 come here.
      var workspace = [Int32](repeating: 0, count: Self.workspaceWords)
      pcre2_set_depth_limit_8(context, Self.dfaDepth)
      return pcre2_dfa_match_8(
        code, text, length, 0, PCRE2_NO_UTF_CHECK, result, context, &workspace, workspace.count)
    }
    steps = meter.steps
    guard steps >= 0, status >= PCRE2_ERROR_NOMATCH else { return nil }
    return status != PCRE2_ERROR_NOMATCH
  }
}

/// Counts the work of one match.
private struct Meter {
  static let bytesPerStep = 8
  /// For the three allocations of a match.
  static let setupSteps = 8

  var steps: Int
  /// A back reference that fails has compared bytes without moving the position.
  let chargesCaptures: Bool
  var position = 0

  /// Returns 0 to continue the match, or the error that stops it.
  mutating func charge(_ block: UnsafePointer<pcre2_callout_block_8>) -> Int32 {
    // Nested groups can capture one text many times.
    var bytes = Int64(max(block.pointee.current_position - position, 0))
    position = block.pointee.current_position
    if chargesCaptures, let offsets = block.pointee.offset_vector {
      for group in stride(from: 1, to: Int(clamping: block.pointee.capture_top), by: 1) {
        bytes += Int64(max(offsets[2 * group + 1] - offsets[2 * group], 0))
      }
    }
    steps = Int(clamping: Int64(steps) - 1 - bytes / Int64(Self.bytesPerStep))
    return steps < 0 ? PCRE2_ERROR_CALLOUT : 0
  }
}
