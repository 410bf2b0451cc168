internal import ModuleHost

/// The host's standard error, for warnings that a stalled program cannot log itself.
package enum StandardError {
  package static func post(_ text: String) {
    TurnOutput.shared.add(.standardError, id: 0, Array(text.utf8))
  }
}
