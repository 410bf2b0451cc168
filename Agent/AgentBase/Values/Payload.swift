/// A request, a result, or one part of a streamed result.
public struct Payload: Sendable, Equatable {
  public enum Kind: UInt8, Sendable {
    case bytes = 1
    /// UTF-8.
    case text = 2
    case json = 3
  }
  public var kind: Kind
  public var data: [UInt8]

  public init(_ data: [UInt8], kind: Kind = .bytes) {
    self.kind = kind
    self.data = data
  }
  public init(text: String) { self.init(Array(text.utf8), kind: .text) }
  public init(json: String) { self.init(Array(json.utf8), kind: .json) }

  public var text: String { String(decoding: data, as: UTF8.self) }
}

/// At most 1 MiB of a payload, as it is inside the encryption.
package struct Piece: Sendable {
  /// The low bits of `form` are a `Payload.Kind`, `failure`, or 0 for no payload.
  package static let kindBits: UInt8 = 0x0f
  /// The data is the handler's error.
  package static let failure: UInt8 = 4
  /// The data is a `WorkerAddress`. Programs never see this piece.
  package static let address: UInt8 = 6
  /// The payload is one of several.
  package static let streamed: UInt8 = 0x40
  /// The payload goes on in the next piece.
  package static let continued: UInt8 = 0x80

  package var form: UInt8
  package var data: [UInt8]
  /// It ends the request, or the result.
  package var isLast: Bool

  package init(form: UInt8, data: [UInt8], isLast: Bool) {
    self.form = form
    self.data = data
    self.isLast = isLast
  }
}

/// Who has made a call.
public struct Caller: Sendable, Equatable {
  /// Signed with the caller's key. When its API key is bound to an agent, the relay vouches for the name too.
  public var name: String
  /// By the relay's word, unless `isVerified`.
  public var tenant: String
  public var fingerprint: String
  /// A credential of a trusted root proves the name and the tenant, or `Agent.trust` was given this name, tenant and fingerprint.
  public var isVerified: Bool
  /// The user for whom the caller says that it acts; nil: it acts for itself.
  public var user: String?

  package init(
    name: String, tenant: String, fingerprint: String, isVerified: Bool, user: String? = nil
  ) {
    self.name = name
    self.tenant = tenant
    self.fingerprint = fingerprint
    self.isVerified = isVerified
    self.user = user
  }

  /// Users are compared as bytes, because `String` equates different spellings of an accent.
  public static func == (left: Caller, right: Caller) -> Bool {
    left.name == right.name && left.tenant == right.tenant && left.fingerprint == right.fingerprint
      && left.isVerified == right.isVerified
      && (left.user ?? "").utf8.elementsEqual((right.user ?? "").utf8)
  }
}

/// W3C Trace Context. It travels inside the encryption.
public struct TraceContext: Sendable, Equatable {
  public var traceparent: String
  public var tracestate: String
  /// W3C Baggage.
  public var baggage: String

  /// A value that is not printable ASCII, or has more than 512 bytes, is left out. Baggage may have 8,192 bytes.
  public init(traceparent: String = "", tracestate: String = "", baggage: String = "") {
    func checked(_ text: String, most: Int = 512) -> String {
      text.utf8.count <= most && text.utf8.allSatisfy { (0x20...0x7e).contains($0) } ? text : ""
    }
    self.traceparent = checked(traceparent)
    self.tracestate = checked(tracestate)
    self.baggage = checked(baggage, most: 8_192)
  }
}
