extension CheckLine {
  /// A warning in one of these lines means that the cluster has not recovered from its last change.
  private static let recoveryLines: [CheckName] = [
    .members, .metadata, .slots, .copies, .reports, .restart,
  ]

  /// The next step of a procedure, such as the restart of another node, must wait for this line.
  public var blocksMaintenance: Bool {
    grade == .bad || (grade == .warning && Self.recoveryLines.contains { $0.rawValue == check })
  }
}
