// Generated from Proto/errors.json by ops/dev/regen. Do not edit.
// swift-format-ignore-file

/// The errors of agents and calls, which have no status.
public enum AgentCode: String, Sendable, CaseIterable {
  case timeout = "timeout"
  case joinTimeout = "join_timeout"
  case cancelled = "cancelled"
  case closed = "closed"
  case forked = "forked"
  case channelClosed = "channel_closed"
  case channelTaken = "channel_taken"
  case notMember = "not_member"
  case notAdmin = "not_admin"
  case stateOutdated = "state_outdated"
  case groupReplaced = "group_replaced"
  case logRewound = "log_rewound"
  case agentCloned = "agent_cloned"
  case messagesLost = "messages_lost"
  case unconfirmed = "unconfirmed"
  case commitBlocked = "commit_blocked"
  case mls = "mls"
  case unverifiedMember = "unverified_member"
  case unverifiedWelcome = "unverified_welcome"
  case keyChanged = "key_changed"
  case callFailed = "call_failed"
  case invalidRequest = "invalid_request"
  case invalidResult = "invalid_result"
  case callLost = "call_lost"
  case deadLetter = "dead_letter"
  case leaseLost = "lease_lost"
  case streamDiverged = "stream_diverged"
  case keyReused = "key_reused"
  case questionClosed = "question_closed"
  case workerGone = "worker_gone"
  case laneClosed = "lane_closed"
  case overloaded = "overloaded"
  case noFreeSlot = "no_free_slot"
  case attemptTimeout = "attempt_timeout"
  case startFailed = "start_failed"
  case unverifiedCaller = "unverified_caller"
  case unverifiedSkill = "unverified_skill"
  case badCredential = "bad_credential"
  case credentialExpired = "credential_expired"
  case credentialOutdated = "credential_outdated"
  case wrongSkillSecret = "wrong_skill_secret"
  case taskFailed = "task_failed"
  case declined = "declined"
  case noContact = "no_contact"
  case unauthenticated = "unauthenticated"

  public var isRetriable: Bool {
    switch self {
    case .timeout: true
    case .joinTimeout: true
    case .cancelled: false
    case .closed: false
    case .forked: false
    case .channelClosed: false
    case .channelTaken: false
    case .notMember: false
    case .notAdmin: false
    case .stateOutdated: false
    case .groupReplaced: false
    case .logRewound: false
    case .agentCloned: false
    case .messagesLost: false
    case .unconfirmed: false
    case .commitBlocked: false
    case .mls: false
    case .unverifiedMember: false
    case .unverifiedWelcome: false
    case .keyChanged: false
    case .callFailed: false
    case .invalidRequest: false
    case .invalidResult: false
    case .callLost: true
    case .deadLetter: false
    case .leaseLost: false
    case .streamDiverged: true
    case .keyReused: false
    case .questionClosed: false
    case .workerGone: false
    case .laneClosed: true
    case .overloaded: true
    case .noFreeSlot: false
    case .attemptTimeout: true
    case .startFailed: false
    case .unverifiedCaller: false
    case .unverifiedSkill: false
    case .badCredential: false
    case .credentialExpired: false
    case .credentialOutdated: false
    case .wrongSkillSecret: false
    case .taskFailed: false
    case .declined: false
    case .noContact: false
    case .unauthenticated: false
    }
  }
  public var what: String {
    switch self {
    case .timeout: "The agent stopped waiting. The operation may still take effect."
    case .joinTimeout: "No member answered the request to join the channel."
    case .cancelled: "The program, the caller or an operator cancelled the operation."
    case .closed: "The agent or the channel was closed in this process."
    case .forked: "The agent library was started before this process was forked."
    case .channelClosed: "An admin closed the channel for all members."
    case .channelTaken: "Another agent created a channel of this name."
    case .notMember: "The agent is not a member of the channel, or was removed from it."
    case .notAdmin: "Only an admin of the channel may do this."
    case .stateOutdated: "The agent's directory is older than a change of keys in the channel."
    case .groupReplaced: "The channel's creator started a new MLS group."
    case .logRewound: "The relay's log lacks a commit that this agent has applied."
    case .agentCloned: "Two processes use copies of one agent directory."
    case .messagesLost: "Some messages of the channel are missing or cannot be decrypted."
    case .unconfirmed: "The agent cannot tell whether the relay stored the message."
    case .commitBlocked: "A commit that the agent cannot apply blocks changes of members and keys."
    case .mls: "A message or a change of the group cannot be encrypted, decrypted or accepted."
    case .unverifiedMember: "The channel requires verified members, and an agent is not verified."
    case .unverifiedWelcome: "The Welcome proves no invitation and is not signed by a trusted key."
    case .keyChanged: "The key of an agent or a skill differs from the pinned one."
    case .callFailed: "The skill's handler raised an error."
    case .invalidRequest: "The request does not fit the skill's input schema. The handler has not run."
    case .invalidResult: "The result does not fit the type that the caller has named. The handler has run."
    case .callLost: "The queue no longer has the call."
    case .deadLetter: "The call used up its attempts, or a worker rejected it."
    case .leaseLost: "The worker's lease on the call ended, so its result is not accepted."
    case .streamDiverged: "Another attempt of the call yielded other parts than the caller has read."
    case .keyReused: "The idempotency key belongs to a call with another request."
    case .questionClosed: "The question has an answer already, which may be your own, or its call has ended."
    case .workerGone: "The call is addressed to a worker that has stopped, or does not serve the skill."
    case .laneClosed: "The queue of the skill in one region has returned the call, and no worker holds it."
    case .overloaded: "The skill's max_waiting, the caller's rate or the tenant's memory is used up. The call was not stored."
    case .noFreeSlot: "A handler called its own skill, and handlers that wait use all of the skill's concurrency."
    case .attemptTimeout: "The handler ran longer than the skill allows for one attempt."
    case .startFailed: "The start hook of a Swift worker has thrown, so its skill is not served."
    case .unverifiedCaller: "The skill accepts only verified callers."
    case .unverifiedSkill: "The key that the relay shows for a skill is not certified by the root of the skill's tenant."
    case .badCredential: "The credential cannot be read, or is not valid for the agent's name, tenant or skill."
    case .credentialExpired: "The credential's certificate has expired."
    case .credentialOutdated: "A skill or a result uses a generation of secrets that the credential lacks."
    case .wrongSkillSecret: "The skill is served with another skill secret than this worker has."
    case .taskFailed: "The agent that took the task reported a failure."
    case .declined: "The agent that was asked into a channel has declined."
    case .noContact: "An agent without a contact namespace cannot be asked into channels."
    case .unauthenticated: "A port of agentanycastd requires a bearer token, and the request has no valid one."
    }
  }
  public var advice: String {
    switch self {
    case .timeout: "Check the connection to the relay, or wait longer. Repeat a call with the same idempotency key."
    case .joinTimeout: "Have an admin of the channel open it, then join again."
    case .cancelled: "Start it again if it is still needed."
    case .closed: "Open it again before you use it."
    case .forked: "Open the first agent after the fork, or start processes with spawn."
    case .channelClosed: "Use a channel of another name."
    case .channelTaken: "Join it with an invitation from a member."
    case .notMember: "Join again with a new invitation."
    case .notAdmin: "Ask an admin to do it, or to make this agent an admin."
    case .stateOutdated: "Join again with a new invitation."
    case .groupReplaced: "Join again with a new invitation."
    case .logRewound: "Join again with a new invitation. If no member is left, create the channel with replace."
    case .agentCloned: "Give each process an empty directory of its own, or stop one and restart the other."
    case .messagesLost: "Keep reading, and ask the senders to repeat what matters."
    case .unconfirmed: "Send it again if a duplicate does no harm."
    case .commitBlocked: "Call RepairEpoch with a key of the channel's tenant that has the scope invites, or use a new channel."
    case .mls: "Check the key package or Welcome that you passed. If the channel stays unusable, join it again."
    case .unverifiedMember: "Use a verified invitation, or give the agent's fingerprint."
    case .unverifiedWelcome: "Join with a verified invitation, or trust the fingerprint of the admin that adds this agent."
    case .keyChanged: "Get the fingerprint from its owner, not through the relay, and trust that."
    case .callFailed: "Read the handler's error in the message, and correct the request or the handler."
    case .invalidRequest: "Correct the field that the message names. The catalogue has the skill's schema."
    case .invalidResult: "Compare that type with the skill's output schema in the catalogue."
    case .callLost: "Call again if the handler may run twice."
    case .deadLetter: "Find the cause with `posthouse queue show`, fix it, then run `posthouse queue retry`."
    case .leaseLost: "Stop the handler: the queue decides about another attempt. If this recurs, give the skill a longer lease."
    case .streamDiverged: "Discard the parts and call again, or make the handler repeat its output."
    case .keyReused: "Use a new key for a new request."
    case .questionClosed: "Ask for the call's status, which has its present question, if any."
    case .workerGone: "Begin a new session. The state that the worker had in memory is lost."
    case .laneClosed: "Submit the call to the main queue of the skill. The SDKs do so by themselves."
    case .overloaded: "Call again after the time that the error states, or add workers."
    case .noFreeSlot: "Raise the skill's concurrency, add a worker, or move the inner work to another skill."
    case .attemptTimeout: "Raise the skill's attempt timeout, or make the handler finish sooner."
    case .startFailed: "Read the hook's error in the message, and fix its cause."
    case .unverifiedCaller: "Give the caller a credential. For another tenant, have the worker trust that tenant's root."
    case .unverifiedSkill: "Serve the skill with a credential of that root, or trust the skill's fingerprint."
    case .badCredential: "Inspect it with `posthouse credential show`, and copy or create it again."
    case .credentialExpired: "Run `posthouse credential renew` where the tenant root is, and deploy the result."
    case .credentialOutdated: "Give every worker the credential that `posthouse credential rotate` made last."
    case .wrongSkillSecret: "Give all workers the same POSTHOUSE_SKILL_SECRET."
    case .taskFailed: "Read its reason in the message, and correct the task or the handler."
    case .declined: "Ask another agent, or that agent's owner."
    case .noContact: "Give the agent a contact, as ORG/NAMESPACE."
    case .unauthenticated: "Send one of the sidecar's tokens as `authorization: Bearer ...`."
    }
  }
}
