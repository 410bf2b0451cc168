internal import AgentBase
internal import CModuleHost

/// The use of memory up to which the module accepts each kind of input. The memory ends at 2 GiB, and a failed allocation
/// would end all agents. So the module first refuses the input whose loss costs the least.
///
/// Beyond `requests`, a call that sends a further piece fails with `overloaded`. Beyond `results`, a handler that sends one
/// loses its lease, and the relay delivers the call again. Beyond `sockets`, a socket that receives bytes is closed.
enum MemoryBudget: Int {
  /// A request that may still move to another queue is held twice.
  case requests = 640
  case results = 1_408
  case sockets = 1_664

  private var mebibytes: Int { rawValue }

  var isUsedUp: Bool { module_used_bytes() >= mebibytes << 20 }

  var refusal: AgentError {
    var error = AgentError(
      .runtime, "overloaded",
      "the WebAssembly module holds more than \(mebibytes) MiB for calls and messages under way",
      remedy:
        "make fewer large calls at once, or lower the concurrency of skills with large results")
    error.retryAfter = .seconds(1)
    return error
  }
}
