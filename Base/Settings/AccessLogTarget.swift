internal import Base

/// The setting `log.access`.
public enum AccessLogTarget: Sendable, Equatable {
  case off
  case standardOutput
  case file(String)

  /// A path needs a slash, so that `on` or `true` does not create a file of that name.
  init(_ text: String) throws(Fault) {
    switch text {
    case "", "off": self = .off
    case "stdout", "/dev/stdout": self = .standardOutput
    case _ where text.contains("/"): self = .file(text)
    default:
      throw Fault(
        .badSetting, "log.access is off, stdout, or a path such as ./access.log, not \"\(text)\"")
    }
  }
}
