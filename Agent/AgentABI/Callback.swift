public typealias CallbackFunction = @convention(c) (UnsafeMutableRawPointer?, Int64) -> Void

/// A `posthouse_callback` with its arguments.
/// SAFETY: the header requires a function that any thread may call.
struct Callback: @unchecked Sendable {
  let function: CallbackFunction
  let context: UnsafeMutableRawPointer?
  let number: Int64

  func run() { function(context, number) }
}
