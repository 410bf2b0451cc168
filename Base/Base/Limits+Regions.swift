extension Limits {
  // MARK: tenants that are bound to regions
  /// Slots for a bound tenant's channels, unless the operator names a number or its channels lie in more.
  public static let regionDefaultSlots = 4
  /// Slots of one tenant. A tenant whose channels lie in more is not bound.
  public static let regionTenantSlots = 512
  /// Slots of all tenants that were ever bound: half the ring, as the rest is shared by weight. More: no tenant is bound.
  public static let regionSlots = 2_048
  /// Seconds in which a node must say where a tenant has channels. Later: the tenant is not bound.
  public static let regionSurveySeconds: Int64 = 8
  /// Seconds after which a first binding that nobody has finished is taken back, and the tenant can open channels again.
  public static let regionPrepareSeconds: Int64 = 20
  /// Seconds until the answer to a binding: three surveys and two changes of the metadata.
  public static let regionCallSeconds: Int64 = 40
}
