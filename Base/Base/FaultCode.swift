// Generated from Proto/errors.json by ops/dev/regen. Do not edit.
// swift-format-ignore-file

/// The errors of nodes and commands.
public enum FaultCode: String, Sendable, CaseIterable {
  case unauthorized = "unauthorized"
  case forbidden = "forbidden"
  case notFound = "not_found"
  case badRequest = "bad_request"
  case badChannelName = "bad_channel_name"
  case conflict = "conflict"
  case quotaExceeded = "quota_exceeded"
  case rateLimited = "rate_limited"
  case tooLarge = "too_large"
  case unavailable = "unavailable"
  case diskFull = "disk_full"
  case draining = "draining"
  case tenantSuspended = "tenant_suspended"
  case keyRevoked = "key_revoked"
  case tokenExpired = "token_expired"
  case tokenRefused = "token_refused"
  case epochTaken = "epoch_taken"
  case commitVoid = "commit_void"
  case groupInfoStale = "group_info_stale"
  case welcomesFull = "welcomes_full"
  case producerStale = "producer_stale"
  case retentionPassed = "retention_passed"
  case stalled = "stalled"
  case damaged = "damaged"
  case nameCollision = "name_collision"
  case unimplemented = "unimplemented"
  case `internal` = "internal"
  case revoked = "revoked"
  case deadlineExceeded = "deadline_exceeded"
  case badSetting = "bad_setting"
  case usage = "usage"
  case unreachable = "unreachable"
  case notConfirmed = "not_confirmed"
  case registryFull = "registry_full"
  case badCertificate = "bad_certificate"
  case outputLost = "output_lost"
  case clientOutdated = "client_outdated"

  public var grpc: GrpcStatus {
    switch self {
    case .unauthorized: .unauthenticated
    case .forbidden: .permissionDenied
    case .notFound: .notFound
    case .badRequest: .invalidArgument
    case .badChannelName: .invalidArgument
    case .conflict: .alreadyExists
    case .quotaExceeded: .resourceExhausted
    case .rateLimited: .resourceExhausted
    case .tooLarge: .resourceExhausted
    case .unavailable: .unavailable
    case .diskFull: .unavailable
    case .draining: .unavailable
    case .tenantSuspended: .permissionDenied
    case .keyRevoked: .unauthenticated
    case .tokenExpired: .unauthenticated
    case .tokenRefused: .failedPrecondition
    case .epochTaken: .aborted
    case .commitVoid: .aborted
    case .groupInfoStale: .failedPrecondition
    case .welcomesFull: .resourceExhausted
    case .producerStale: .failedPrecondition
    case .retentionPassed: .outOfRange
    case .stalled: .unavailable
    case .damaged: .dataLoss
    case .nameCollision: .failedPrecondition
    case .unimplemented: .unimplemented
    case .`internal`: .internal
    case .revoked: .permissionDenied
    case .deadlineExceeded: .deadlineExceeded
    case .badSetting: .invalidArgument
    case .usage: .invalidArgument
    case .unreachable: .unavailable
    case .notConfirmed: .failedPrecondition
    case .registryFull: .resourceExhausted
    case .badCertificate: .failedPrecondition
    case .outputLost: .internal
    case .clientOutdated: .failedPrecondition
    }
  }
  public var http: Int {
    switch self {
    case .unauthorized: 401
    case .forbidden: 403
    case .notFound: 404
    case .badRequest: 400
    case .badChannelName: 400
    case .conflict: 409
    case .quotaExceeded: 429
    case .rateLimited: 429
    case .tooLarge: 413
    case .unavailable: 503
    case .diskFull: 503
    case .draining: 503
    case .tenantSuspended: 403
    case .keyRevoked: 401
    case .tokenExpired: 401
    case .tokenRefused: 422
    case .epochTaken: 409
    case .commitVoid: 409
    case .groupInfoStale: 409
    case .welcomesFull: 429
    case .producerStale: 409
    case .retentionPassed: 410
    case .stalled: 503
    case .damaged: 500
    case .nameCollision: 409
    case .unimplemented: 501
    case .`internal`: 500
    case .revoked: 403
    case .deadlineExceeded: 504
    case .badSetting: 400
    case .usage: 400
    case .unreachable: 503
    case .notConfirmed: 409
    case .registryFull: 507
    case .badCertificate: 409
    case .outputLost: 500
    case .clientOutdated: 426
    }
  }
  public var isRetriable: Bool {
    switch self {
    case .unauthorized: false
    case .forbidden: false
    case .notFound: false
    case .badRequest: false
    case .badChannelName: false
    case .conflict: false
    case .quotaExceeded: true
    case .rateLimited: true
    case .tooLarge: false
    case .unavailable: true
    case .diskFull: true
    case .draining: true
    case .tenantSuspended: false
    case .keyRevoked: false
    case .tokenExpired: false
    case .tokenRefused: false
    case .epochTaken: false
    case .commitVoid: false
    case .groupInfoStale: false
    case .welcomesFull: true
    case .producerStale: false
    case .retentionPassed: false
    case .stalled: true
    case .damaged: false
    case .nameCollision: false
    case .unimplemented: false
    case .`internal`: true
    case .revoked: false
    case .deadlineExceeded: true
    case .badSetting: false
    case .usage: false
    case .unreachable: true
    case .notConfirmed: false
    case .registryFull: true
    case .badCertificate: false
    case .outputLost: false
    case .clientOutdated: false
    }
  }
  public var what: String {
    switch self {
    case .unauthorized: "The request carries no valid credential."
    case .forbidden: "The credential is valid but has no right to this."
    case .notFound: "Nothing with that name or id exists here."
    case .badRequest: "The request breaks the contract."
    case .badChannelName: "A channel name is org/namespace/service, three non-empty parts, at most 256 bytes."
    case .conflict: "Something of that name exists already, or another request won."
    case .quotaExceeded: "The tenant has used its quota for today, or stores as much as it may."
    case .rateLimited: "Too many requests in a short time."
    case .tooLarge: "The message or body is larger than the limit."
    case .unavailable: "The node cannot serve this at the moment."
    case .diskFull: "The data volume is below disk.min_free; new messages are refused, reads go on."
    case .draining: "The node is shutting down."
    case .tenantSuspended: "The operator has suspended this tenant."
    case .keyRevoked: "The API key was revoked or has expired."
    case .tokenExpired: "The token of an issuer or a peer has expired."
    case .tokenRefused: "The tested token would not be exchanged."
    case .epochTaken: "Another commit won this MLS epoch."
    case .commitVoid: "This commit was declared void, and its epoch opened again."
    case .groupInfoStale: "The channel's last commit came without a GroupInfo: the one before tells of an earlier epoch."
    case .welcomesFull: "Too many Welcomes of this channel wait for their joiners."
    case .producerStale: "This producer sequence is older than the channel remembers and was not found."
    case .retentionPassed: "The messages asked for are no longer stored."
    case .stalled: "The subscriber took no byte for stall_timeout, or its queue ran over."
    case .damaged: "A stored record fails its checksum and is not served."
    case .nameCollision: "Two channel names have one channel id."
    case .unimplemented: "This node does not serve that method."
    case .`internal`: "The node failed in a way it should not."
    case .revoked: "The right this stream was opened with has been revoked."
    case .deadlineExceeded: "The deadline of the call passed."
    case .badSetting: "A setting is unknown, of the wrong type or not allowed."
    case .usage: "The command line is not one this program understands."
    case .unreachable: "No node answers at that address or in that data directory."
    case .notConfirmed: "A command that destroys something was not confirmed."
    case .registryFull: "registry is at maximum capacity"
    case .badCertificate: "A certificate or a key cannot be read, made or used."
    case .outputLost: "The command did its work, but its output could not be written."
    case .clientOutdated: "The app's slim-bindings speak a wire from before SLIM 1.0, which no node of today serves: install slim-bindings 1.0.1 or newer."
    }
  }
  public var advice: String {
    switch self {
    case .unauthorized: "Send an API key (HTTP) or a JWT from POST /v1/tokens (gRPC) as `authorization: Bearer ...`. An operator needs an admin token."
    case .forbidden: "The message names the missing right. Use a credential that has it, or ask the owner or the operator to grant it."
    case .notFound: "Check the name or id in the message."
    case .badRequest: "Correct what the message names."
    case .badChannelName: "Correct the name."
    case .conflict: "Resolve the conflict that the message names, then try again."
    case .quotaExceeded: "Ask the operator to raise the limit that the message names, or store less. Daily quotas start again on the next day (UTC)."
    case .rateLimited: "Wait, then send fewer requests. Over HTTP, Retry-After says how long to wait."
    case .tooLarge: "Send less; the limits stand in the documentation."
    case .unavailable: "Try again; /readyz says why."
    case .diskFull: "Free space or lower retention; publishing recovers by itself."
    case .draining: "Connect again; another node or the restarted one will answer."
    case .tenantSuspended: "Ask the operator to resume the tenant."
    case .keyRevoked: "Use another key."
    case .tokenExpired: "Get a new one from its issuer, and compare the clocks."
    case .tokenRefused: "Compare its claims with the tenant's rules: posthouse issuer ls TENANT."
    case .epochTaken: "Process the winning commit, then commit again in the next epoch."
    case .commitVoid: "Drop the commit, read the channel on, then commit again."
    case .groupInfoStale: "Have a member commit with a GroupInfo, or join by a Welcome."
    case .welcomesFull: "Commit again once joiners have fetched theirs; a Welcome expires after seven days."
    case .producerStale: "Read the channel from the last acknowledged sequence before publishing on."
    case .retentionPassed: "Read from the oldest stored sequence."
    case .stalled: "Read faster, and connect again."
    case .damaged: "Run `posthouse channel verify`; restore from a backup."
    case .nameCollision: "Rename one of them."
    case .unimplemented: "Check the address, and whether the node's version and settings offer the feature."
    case .`internal`: "Report it with the log lines of that time."
    case .revoked: "Ask for a new grant or key."
    case .deadlineExceeded: "Try again with a longer deadline."
    case .badSetting: "Correct what the message names; `posthouse config show --origin` lists every setting and where it comes from."
    case .usage: "Run it with --help."
    case .unreachable: "Start posthoused, or name the node with --admin-socket, --data or --address."
    case .notConfirmed: "Repeat it with --yes."
    case .registryFull: "Register with another relay, or raise registry.capacity."
    case .badCertificate: "Inspect the file with `posthouse tls show FILE`, and correct or replace it."
    case .outputLost: "Free space where the output goes, or redirect it. Check the command's effect before you repeat it."
    case .clientOutdated: "pip install 'slim-bindings>=1.0.1', and write the app for it; all apps that talk with each other then require 1.x, or all 2.x and 3.x."
    }
  }
}
