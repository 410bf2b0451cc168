internal import AgentBase
internal import Base
internal import Json

/// The addresses of one cluster's token API: finds one that answers, and explains why none does.
final class ApiClient {
  private static let addressAdvice = ", and the host name and port in url or POSTHOUSE_URL"
  /// Nodes of all versions answer this path with 404 before they look for a credential, and a proxy routes it like the API.
  private static let probePath = "/v1/"

  let loop: any HostLoop
  let finder: WayFinder
  let monitor: ConnectionMonitor
  /// Hears of each attempt that no token API has answered.
  let outages = Waiters<Void>()
  /// The calls that the relay has parked.
  var parkedCount = 0
  private var hasProbed = false
  /// A server has reacted to a probe, so the verdict on the agent's settings is near.
  private var hasContact = false
  /// No address that the program named has answered yet. After an answer, any failure is an outage.
  private var isUnproven: Bool
  private let settings: AccessSettings

  /// `places`: empty for a guest, which gets them with its first proof.
  init(
    _ places: [ServicePlace], remembered: [ServicePlace], _ settings: AccessSettings,
    _ monitor: ConnectionMonitor, on loop: any HostLoop
  ) {
    self.loop = loop
    self.monitor = monitor
    self.settings = settings
    isUnproven = !places.isEmpty
    let spares: [Entrance] = remembered.map {
      Entrance($0, settings.carrier, ConnectionTimeouts(addresses: 2))
    }
    for way in spares.flatMap({ $0.ways }) { way.isRemembered = true }
    finder = WayFinder(Self.entrances(to: places, settings.carrier) + spares, on: loop)
    finder.leads = settings.location?.leads ?? []
    finder.probe = { [self] in probe($0, $1) }
    finder.onSilence = { [self] in reportSilence() }
  }

  func close() {
    finder.close()
    outages.removeAll()
  }

  var isSilent: Bool { hasProbed && !hasContact }

  /// The URL in use.
  var url: String? { finder.current?.place.url }

  /// The place in use, if it is a remembered one.
  var rememberedPlace: ServicePlace? { finder.current.flatMap { $0.isRemembered ? $0.place : nil } }

  func move(to places: [ServicePlace]) {
    finder.replace(by: Self.entrances(to: places, settings.carrier))
  }

  /// Drops the remembered addresses that are none of these. An evicted node must not get the agent's key.
  func forgetRemembered(except places: [ServicePlace]) {
    finder.remove { entrance in
      entrance.ways[0].isRemembered && !places.contains { $0.url == entrance.place.url }
    }
  }

  /// Prefers the token API of the agent's present node.
  func follow(_ place: ServicePlace) {
    finder.follow(Entrance(place, settings.carrier, ConnectionTimeouts(addresses: 2)))
  }

  private static func entrances(to places: [ServicePlace], _ choice: CarrierChoice) -> [Entrance] {
    places.map { Entrance($0, choice, ConnectionTimeouts(addresses: places.count)) }
  }

  // MARK: results

  /// `limit`: the answer is "not now".
  func noteAnswer(on way: Way, limit: AgentError? = nil) {
    isUnproven = false
    finder.noteAnswer(on: way)
    monitor.receiveApiResult(limit)
  }

  func noteOutage(_ error: AgentError) {
    monitor.receiveApiResult(error)
    outages.resume(with: ())
  }

  /// Reports addresses that stay silent, as behind a firewall that drops packets, before their calls time out.
  func reportSilence() {
    guard isUnproven, hasProbed, monitor.connection.error == nil else { return }
    let late = finder.current?.place.unreachable("the token API has not answered yet")
    noteOutage(advised(late ?? finder.entrances[0].ways[0].silence))
  }

  private func advised(_ error: AgentError) -> AgentError {
    var advised = error
    if isUnproven { advised.remedy += Self.addressAdvice + settings.advice }
    return advised
  }

  // MARK: the first contact

  private func probe(_ way: Way, _ done: @escaping (ProbeVerdict) -> Void) -> Cancellation {
    hasProbed = true
    let request = ApiRequest(path: way.place.prefix + Self.probePath, finalStatus: 400)
    return way.connection().send(request) { [self] result in
      switch result {
      case .failure(let failure):
        if failure.reason != nil { hasContact = true }
        // A TLS port just closes a connection in plaintext.
        let mayNeedTls = way.carrier == .websocket && failure.wasSent && !way.place.isSecure
        let reason = failure.reason ?? (mayNeedTls ? .tlsFailed : nil)
        done(.failed(way.place.unreachable(failure.text, reason)))
      case .success(let answer):
        hasContact = true
        done(Self.judge(answer, on: way))
      }
    }
  }

  private static func judge(_ answer: HttpAnswer, on way: Way) -> ProbeVerdict {
    switch answer.status {
    // This is how nginx answers plaintext on a TLS port.
    case 400 where way.carrier == .websocket && answer.reason == nil:
      .failed(way.place.unreachable("HTTP status 400", .noSharedProtocol))
    case 500...599: .unready
    // A platform's own page for a region that is down must not win.
    case 404 where JsonValue(parsing: answer.body)?["code"]?.text == "not_found": .passed
    default: .doubtful
    }
  }

  /// Gives the error of a lost race. It has `isMisconfigured` if each address has an `AddressMistake`. Remembered addresses do
  /// not count, as they say nothing of the agent's settings.
  func explain(_ loss: LostRace, _ done: @escaping (AgentError) -> Void) -> Cancellation {
    let steps = Steps<Never> { result in
      if case .failure(let error) = result { done(error) }
    }
    let named = LostRace(failures: loss.failures.filter { !$0.way.isRemembered })
    steps.current = loop.soon { [self] in
      diagnose(named.failures.isEmpty ? loss : named, at: 0, steps)
    }
    return steps.cancellation
  }

  private func diagnose(_ loss: LostRace, at index: Int, _ steps: Steps<Never>) {
    let (way, error) = loss.failures[index]
    func proceed(_ proved: AddressMistake?) {
      guard isUnproven, let mistake = proved ?? AddressMistake(error) else {
        return steps.finish(.failure(advised(loss.foremost.error)))
      }
      if index + 1 < loss.failures.count { return diagnose(loss, at: index + 1, steps) }
      steps.finish(.failure(mistake.concluding(error)))
    }
    guard isUnproven, AddressMistake.suspectsScheme(error, isSecure: way.place.isSecure) else {
      return proceed(nil)
    }
    steps.current = tryOtherScheme(of: way, proceed)
  }

  /// Makes one request without a credential. The agent never goes on with the other scheme.
  private func tryOtherScheme(of way: Way, _ done: @escaping (AddressMistake?) -> Void)
    -> Cancellation
  {
    let other = Way(way.place.withOtherScheme, way.carrier, ConnectionTimeouts(addresses: 1))
    // Closing the way fails the request.
    let timer = loop.schedule(after: AccessLimits.schemeProbe) { other.close() }
    let request = other.connection().send(ApiRequest(path: "/livez")) { result in
      timer.cancel()
      other.close()
      done(AddressMistake(otherScheme: result, isSecure: way.place.isSecure))
    }
    return Cancellation {
      timer.cancel()
      request.cancel()
      other.close()
    }
  }
}
