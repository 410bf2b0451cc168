/// The place where an agent gets its own tenant's policy: the token API of its own cluster. All answers are the relay's word.
/// The methods run on the loop, and none calls back before it returns.
package protocol PolicySource: AnyObject {
  /// Reports the serial in each token's answer; 0: the answer names none.
  func watchPolicySerial(_ report: @escaping (UInt64) -> Void)
  /// Calls back once a sign-in has succeeded or failed.
  func awaitSignIn(_ done: @escaping () -> Void) -> Cancellation
  /// Gives no bytes if the relay has no policy for the tenant.
  func fetchPolicy(_ done: @escaping (Result<[UInt8], AgentError>) -> Void) -> Cancellation
  /// Uploads a policy, and gives the error if the relay has not accepted it.
  func offerPolicy(_ encoded: [UInt8], _ done: @escaping (AgentError?) -> Void) -> Cancellation
  func whenClosed(_ work: @escaping () -> Void)
}
