import Testing

/// Starts the tests for `ops/dev/build`. Without such a file SwiftPM makes one that looks for XCTest's tests in the
/// compiler's index. There are none, and a build without an index takes less time.
@main struct TestMain {
  static func main() async { await Testing.__swiftPMEntryPoint() as Never }
}
