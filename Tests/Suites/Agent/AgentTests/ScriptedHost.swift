import AgentBase
import Base
import ChannelMessages
import Codec
import GrpcMessages
import Json

@testable import RelayAccess

/// A host with a simulated clock, whose ports do what a test says. Times are milliseconds.
///
/// The nodes are n0, n1, and so on. Each has its token API at port 1, gRPC at port 2 and its registry at port 3.
final class ScriptedHost: HostLoop, HostNetwork, @unchecked Sendable {
  enum Port {
    case answers(after: Int64)
    case silent
    case fails(FaultReason?)
    /// Unary calls pass, and open streams get no answer.
    case buffers
    /// Requests pass, and gRPC gets HTTP status 404.
    case dropsGrpc
    /// Only health checks get that status.
    case dropsHealth
    /// Every request gets a proxy's own 404.
    case errorPage
  }

  /// nil: the port answers after 10 ms.
  var script: (ServicePlace, Carrier) -> Port? = { _, _ in nil }
  /// Takes a host and a service. nil: the node has no such service.
  var health: (String, String) -> HealthServingStatus? = { _, _ in .serving }
  var carriers: [Carrier] = [.http2, .http3, .websocket]
  var key = "key"
  /// The numbers of the listed nodes, which then have TLS and a revision; nil: all are listed, without either.
  var members: [Int]?
  var store: (any HostStore)?
  /// The leases that the program has claimed in the host's table.
  var claimed: Set<Int64> = []
  private(set) var time: Int64 = 0
  private(set) var connections: [Connection] = []
  private(set) var log: [AgentEvent] = []
  private let nodes: Int
  private var timers: [(due: Int64, number: Int, work: () -> Void)] = []
  private var lastNumber = 0

  init(nodes: Int = 1) { self.nodes = nodes }

  func open(_ change: (inout AccessSettings) -> Void = { _ in }) throws -> Clusters {
    var settings = AccessSettings(identity: "a", apis: (0..<nodes).map { "http://n\($0):1" })
    settings.signIn = .apiKey("key")
    settings.log = { self.log.append($0) }
    change(&settings)
    return try Clusters(settings, loop: self, network: self, store: store)
  }

  func run(_ milliseconds: Int64, until isDone: () -> Bool = { false }) {
    let end = time + milliseconds
    while !isDone() {
      guard let next = timers.indices.min(by: { timers[$0].due < timers[$1].due }),
        timers[next].due <= end
      else { return time = end }
      time = timers[next].due
      timers.remove(at: next).work()
    }
  }

  func wait<Value>(_ start: (@escaping ResultCallback<Value>) -> Cancellation) throws -> Value {
    var result: Result<Value, AgentError>?
    _ = start { result = $0 }
    precondition(result == nil, "a method has called back before it returned")
    run(100_000) { result != nil }
    return try (result ?? .failure(.timeout("the test"))).get()
  }

  func count(_ path: String) -> Int { connections.flatMap(\.paths).count { $0 == path } }

  // MARK: the loop

  var now: Now { Now(monotonic: readClock(), wall: readClock()) }
  func readClock() -> Instant { .zero + .milliseconds(1_000_000 + time) }
  func withdraw(lease: Int64) -> Bool { !claimed.contains(lease) }
  func random() -> UInt64 { .max }
  func post(_ work: @escaping @Sendable () -> Void) { soon(work) }

  func schedule(after pause: Interval, _ work: @escaping () -> Void) -> Cancellation {
    lastNumber += 1
    timers.append((time + (pause.nanoseconds + 999_999) / 1_000_000, lastNumber, work))
    return Cancellation { [self, lastNumber] in timers.removeAll { $0.number == lastNumber } }
  }

  var isIdle: Bool { timers.isEmpty }

  // MARK: the network

  func offers(_ carrier: Carrier, to place: ServicePlace) -> Bool { carriers.contains(carrier) }
  func proxy(for endpoint: HostAndPort, isSecure: Bool) -> ForwardProxy? { nil }
  func load(_ ca: PinnedCAs?) {}

  func connect(to place: ServicePlace, over carrier: Carrier, _ timeouts: ConnectionTimeouts)
    -> any HostConnection
  {
    connections.append(Connection(place, carrier, self))
    return connections[connections.count - 1]
  }

  /// The peer `far` has the nodes n0.far, n1.far, and so on.
  private func answer(_ request: ApiRequest, at place: ServicePlace) -> HttpAnswer {
    let path = request.path.dropFirst(place.prefix.count)
    if path == "/v1/" { return HttpAnswer(status: 404, body: Array(#"{"code":"not_found"}"#.utf8)) }
    let token = "x.\(Text.base64url(#"{"org":"acme","agent":"a"}"#.utf8)).x"
    guard request.headers.contains(where: { ["Bearer \(key)", "Bearer \(token)"].contains($0.1) })
    else { return HttpAnswer(status: 401) }
    let relays = (members ?? Array(0..<nodes)).map { number -> JsonValue in
      let host = "n\(number)" + (place.host.hasSuffix(".far") ? ".far" : "")
      let tls = members == nil ? "" : "_tls"
      return .object(
        ["http" + tls, "grpc" + tls, "registry"].enumerated().map {
          ($1, .string("\(host):\($0 + 1)"))
        })
    }
    // One object has the members of all answers.
    let all = JsonValue.object([
      ("relays", .array(relays)), ("token", .string(token)), ("expires_in", .integer(3_600)),
      ("revision", members.map { .string("\($0)") } ?? .null),
      ("peers", .strings(["far"])), ("tenant", .string("acme")), ("authority", .string("")),
      ("urls", .strings((0..<nodes).map { "http://n\($0).far:1" })),
    ])
    return HttpAnswer(status: 200, body: all.bytes)
  }

  final class Connection: HostConnection {
    let place: ServicePlace
    let carrier: Carrier
    let pendingStep: String? = nil
    private(set) var paths: [String] = []
    private(set) var isClosed = false
    private unowned let host: ScriptedHost
    private let calls = Waiters<Void>()

    init(_ place: ServicePlace, _ carrier: Carrier, _ host: ScriptedHost) {
      self.place = place
      self.carrier = carrier
      self.host = host
    }

    func close() {
      isClosed = true
      host.soon { [calls] in calls.resume(with: ()) }
    }

    /// Tells `done` the port's behaviour when its answer is due.
    private func begin(_ path: String, _ done: @escaping (Port) -> Void) -> Cancellation {
      paths.append(path)
      let port = isClosed ? .fails(nil) : host.script(place, carrier) ?? .answers(after: 10)
      let delay: Int64 =
        switch port {
        case .answers(let time): time
        case .silent: 1 << 30
        case .buffers where path == QueueService.session.path: 1 << 30
        default: 10
        }
      let steps = Steps<Port> { done((try? $0.get()) ?? .fails(nil)) }
      let closing = calls.add { steps.finish(.failure(.closed)) }
      let timer = host.schedule(after: .milliseconds(delay)) { steps.finish(.success(port)) }
      steps.current = Cancellation { [closing, timer].forEach { $0.cancel() } }
      return steps.cancellation
    }

    func send(_ request: ApiRequest, _ done: @escaping (Result<HttpAnswer, HttpFailure>) -> Void)
      -> Cancellation
    {
      begin(request.path) { [self] port in
        if case .errorPage = port { return done(.success(HttpAnswer(status: 404))) }
        guard case .fails(let reason) = port else {
          return done(.success(host.answer(request, at: place)))
        }
        done(.failure(HttpFailure("refused", reason: reason, wasSent: false)))
      }
    }

    func open(_ path: String, metadata: [(String, String)], _ receiver: any RpcReceiver)
      -> any HostStream
    {
      let stream = Stream()
      stream.call = begin(path) { [self] port in
        switch port {
        case .fails(let reason):
          receiver.receiveEnd(RpcEnd(.unavailable, "refused", reason: reason))
        case .dropsGrpc, .errorPage,
          .dropsHealth where path == HealthService.check.path:
          receiver.receiveEnd(RpcEnd(.unimplemented, "404", reason: .wrongService))
        default:
          guard let status = host.health(place.host, stream.service) else {
            return receiver.receiveEnd(RpcEnd(.notFound, "no such service"))
          }
          HealthCheckResponse(status: status).encoded().withUnsafeBytes(receiver.receiveMessage)
          receiver.receiveEnd(RpcEnd(.ok, ""))
        }
      }
      return stream
    }
  }

  private final class Stream: HostStream {
    var call = Cancellation()
    var service = ""

    func cancel() { call.cancel() }
    func send(_ frame: Bytes) {
      service = (try? HealthCheckRequest(decoding: frame.array(5..<frame.count)))?.service ?? ""
    }
    func halfClose() {}
    func pauseReading() {}
    func resumeReading() {}
    func trailer(_ name: String) -> String? { nil }
  }
}

extension ServicePlace {
  /// A place that nothing dials.
  init(_ text: String) throws { try self.init(text, pinned: nil, on: ScriptedHost()) }
}
