extension ProxyRules {
  /// The rules of this process's environment as it is now.
  public static var current: ProxyRules { ProxyRules(environmentValue) }
}
