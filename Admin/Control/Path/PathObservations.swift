internal import Base
internal import Http
internal import Tls

/// The facts that `PathProber` gathered at one address and `PathDiagnosis` judges. A probe that did not run is nil or empty.
struct PathObservations: Sendable {
  /// The service that the command line expects at the address.
  enum Role: Sendable { case grpc, api, either }

  enum Contact: Sendable, Equatable {
    case plain
    case secure(TlsInspection)
    case unreachable(String, cause: FaultReason? = nil)
    case handshakeFailed(String)
    /// The port speaks TLS and the URL says http, or the reverse.
    case otherScheme
  }

  /// The outcome of requests that grow up to the node's own limit.
  struct Sizes: Sendable {
    var passedBytes = 0
    var failure: (bytes: Int, reply: PathReply)?
  }

  enum WebSocketOutcome: Sendable, Equatable {
    case passed
    case failed(String)
  }

  var address: WebAddress
  var role: Role
  var contact: Contact
  var hasToken = false
  /// A unary gRPC call.
  var call: PathReply?
  /// A GET of the failed call's path: the answer shows where the proxy sends gRPC, and in which version of HTTP.
  var route: PathReply?
  /// A GET of a path of the HTTP API.
  var page: PathReply?
  /// The answer to an invalid request: a proxy's own error page.
  var errorPage: PathReply?
  /// The exchange of an API key, without the token.
  var tokenExchange: PathReply?
  var sizes: Sizes?
  /// A stream that announced a terabyte.
  var longStream: PathReply?
  var streams: [StreamObservation] = []
  /// The unary call again, after an idle stream was lost.
  var callAfterIdle: PathReply?
  /// An empty call of `QueueService`, which a node refuses.
  var queue: PathReply?
  /// A unary call over WebSocket, which is tried wherever the HTTP API answers.
  var webSocket: WebSocketOutcome?
  var trial: AgentTrial.Steps = []

  /// Both gRPC and the HTTP API answer at the address.
  var isCombined: Bool { call?.isGrpcSuccess == true && page?.isFromApi == true }
}

/// The course of one stream.
struct StreamObservation: Sendable {
  enum Kind: String, Sendable, CaseIterable {
    /// Health/Watch with a finished request, shaped like a reader that follows a channel.
    case follow
    /// Health/Watch with an open request: a two-way stream that needs no credential.
    case duplex
    /// ChannelService/Publish.
    case publish
    /// DataPlaneService/OpenChannel, the stream of SLIM apps and Skytale agents.
    case slim
  }

  enum Idle: Sendable, Equatable {
    case survived(Interval)
    case ended(PathReply)
    /// The stream looked open after this time, but a message got no answer.
    case dead(Interval)
  }

  var kind: Kind
  /// The state after the first message.
  var reply: PathReply
  /// The response headers did not arrive while the client waited for them in silence.
  var lackedHeaders = false
  var idle: Idle?
}
