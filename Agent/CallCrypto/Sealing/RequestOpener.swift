package import AgentBase
package import Base
import BaseCrypto
package import ChannelMessages
import Credentials
package import MLSCrypto

/// The sessions of a worker's callers in one queue or lane: opens the first piece of a request, and proves who has sent it.
package struct RequestOpener {
  /// A class, because each copy of a struct would retain some thirty strings and arrays.
  package final class Request {
    package let head: CallHead
    package let caller: Caller
    /// Why the caller is not verified; nil: it is.
    package let doubt: String?
    package let access: CallerAccess
    package let first: Piece
    /// Opens the further pieces.
    package let chain: PieceChain
    package let stateKey: StateKey

    init(
      head: consuming CallHead, caller: consuming Caller, doubt: String?, access: CallerAccess,
      first: Piece, chain: PieceChain, stateKey: StateKey
    ) {
      self.head = head
      self.caller = caller
      self.doubt = doubt
      self.access = access
      self.first = first
      self.chain = chain
      self.stateKey = stateKey
    }
  }
  private final class Known {
    let session: CallSession
    /// The finding on the admitted caller, as one of this tenant. It lasts for one second, as a channel can pin a key too.
    var verdict: (tenant: String, at: Int64, fingerprint: String, doubt: String?)?
    /// The decision on the caller, which lasts as long as `verdict`.
    var access: (isVerified: Bool, decision: CallerAccess)?

    init(_ session: CallSession) { self.session = session }
  }

  private let queue: QueueName
  private let trust: SkillTrust
  /// A credential verifies only the requests that are authenticated under the skill's long-term key.
  private let requiresAuthentication: Bool
  /// The worker's option `callers`.
  private let callers: [String]
  /// By their encapsulated keys.
  private var sessions: [[UInt8]: Known] = [:]

  package init(
    _ queue: QueueName, _ trust: SkillTrust, requiresAuthentication: Bool, callers: [String] = []
  ) {
    self.callers = callers
    self.requiresAuthentication = requiresAuthentication
    self.queue = queue
    self.trust = trust
  }

  package mutating func forgetSessions(outside keyring: QueueKeyring) {
    let keys = keyring.keys(in: queue.lane)
    sessions = sessions.filter { keys[$0.value.session.keyID] != nil }
  }

  package func forgetVerdicts() { for known in sessions.values { known.verdict = nil } }

  package mutating func open(_ lease: QueueResponse, with keyring: QueueKeyring, at now: Int64)
    throws(CryptoFault) -> Request
  {
    guard let sealed = lease.piece, let key = keyring.keys(in: queue.lane)[lease.keyID],
      sealed.data.count > CallSession.encapsulatedBytes, isTenantName(lease.tenant)
    else { throw .notAuthentic }
    let known = try session(
      Array(sealed.data.prefix(CallSession.encapsulatedBytes)), keyID: lease.keyID, key.pair)
    let bytes = sealed.data.dropFirst(CallSession.encapsulatedBytes)
    var chain = PieceChain(key: known.session.key, id: lease.id)
    let whole = try chain.open(bytes, isLast: sealed.last)
    var first = whole
    let head = try first.takeHead()
    // Otherwise a relay could run one request in several queues at once.
    guard head.lane == head.laneField(for: queue.lane) else { throw .notAuthentic }
    guard head.user.isEmpty || UserName.isValid(head.user) else { throw .notAuthentic }
    guard lease.agent.isEmpty || lease.agent.utf8.elementsEqual(head.agent.utf8) else {
      throw .notAuthentic
    }
    if !known.session.hasAdmitted(head) {
      known.verdict = nil
      try known.session.admit(head, agreement: key.agreement)
    }
    if let authentication = known.session.authentication {
      try chain.require(authentication: authentication, first: whole, sealed: bytes)
    }
    if known.verdict?.tenant != lease.tenant || known.verdict?.at != now {
      known.verdict = nil
      known.access = nil
    }
    let verdict =
      known.verdict ?? (
        lease.tenant, now, Fingerprint.of(head.publicKey),
        trust.doubt(about: known.session, of: lease.tenant)
      )
    known.verdict = verdict
    let doubt =
      verdict.doubt ?? doubt(about: head, in: known.session, at: now)
    let caller = Caller(
      name: head.agent, tenant: lease.tenant, fingerprint: verdict.fingerprint,
      isVerified: doubt == nil, user: head.user.isEmpty ? nil : head.user)
    return Request(
      head: head, caller: caller, doubt: doubt, access: access(of: caller, known), first: first,
      chain: chain,
      stateKey: StateKey(
        queueKey: key.pair.secret, agreementKey: key.agreement.secret, firstPiece: sealed.data))
  }

  private func access(of caller: Caller, _ known: Known) -> CallerAccess {
    if let access = known.access, access.isVerified == caller.isVerified { return access.decision }
    let decision = CallerAccess(
      of: known.session, in: caller.tenant, isVerified: caller.isVerified, to: queue.main,
      workerCallers: callers, trust.roots)
    known.access = (caller.isVerified, decision)
    return decision
  }

  private mutating func session(_ encapsulated: [UInt8], keyID: UInt64, _ pair: KeyPair)
    throws(CryptoFault) -> Known
  {
    if let known = sessions[encapsulated], known.session.keyID == keyID { return known }
    let made = Known(try CallSession(encapsulated, keyID: keyID, pair, of: queue.main))
    if sessions.count >= AgentLimits.callSessions { sessions = [:] }
    sessions[encapsulated] = made
    return made
  }

  /// A stored call outlives its caller's certificate, so the time of its submission counts.
  private func doubt(about head: CallHead, in session: CallSession, at now: Int64)
    -> String?
  {
    guard let expiresUnix = session.certificate?.expiresUnix else { return nil }
    let submitted = max(head.submittedUnix, now - AgentLimits.replayLimitSeconds)
    if submitted > expiresUnix + CredentialLimits.clockSkewSeconds {
      return "its credential has expired"
    }
    if requiresAuthentication, session.authentication == nil {
      return
        "its request is not authenticated, as the relay has shown it a key without the endorsement"
    }
    return nil
  }
}

extension CallHead {
  /// Returns the field `lane` for a lane, or with nil for the main queue. A worker of 0.3.0 ignores `address`, but rejects a call
  /// for an unknown lane.
  package func laneField(for lane: String?) -> String {
    address == 0 ? lane ?? "" : "\(lane ?? "")@"
  }
}
