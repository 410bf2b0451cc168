public import Base
import NodeCore
public import Report
public import Settings

/// Listening sockets that a node got instead of binding them: from a supervisor, or from the node that ran
/// before. Connections wait in their backlog until it accepts, so that none is refused.
///
/// Binding new sockets with SO_REUSEPORT would not do, because the kernel resets the connections in the backlog of a socket
/// that closes. UDP sockets are inherited too, and datagrams wait in their buffers. A predecessor passes the descriptors by
/// SCM_RIGHTS, and a supervisor by LISTEN_FDS. The admin socket is not inherited: the successor binds a new one beside it, and
/// renames that into place.
public struct Inheritance: Sendable {
  /// By the name of the setting they stand for.
  var sockets: [String: ListenSocket] = [:]
  /// The admin socket, already in its place.
  var admin: ListenSocket?
  /// A successor of this node holds the sockets, too: it will find them open.
  var isHeldElsewhere = false
  /// Another process may hold the data directory, and will let go of it.
  var mayWait = false

  public static let none = Inheritance()

  /// Takes the sockets that a supervisor passed on (systemd's socket activation): matched to the
  /// settings by name, or by address when the name is none of a setting.
  public static func fromSupervisor(
    environment: [String: String], settings: NodeSettings
  ) throws(Fault) -> Inheritance {
    let given: [(name: String, socket: ListenSocket)]
    do {
      given = try inheritedSockets(environment: environment)
    } catch {
      throw Fault(.badSetting, "\(error)")
    }
    var out = Inheritance()
    for (name, socket) in given {
      let key =
        settings.listening.contains { $0.name == name }
        ? name : settings.listening.first { $0.isFilled(by: socket) }?.name ?? name
      try check(key, socket, settings, from: "the supervisor")
      guard out.sockets.updateValue(socket, forKey: key) == nil else {
        throw Fault(.badSetting, "the supervisor passes two sockets for \(key)")
      }
    }
    out.isHeldElsewhere = !given.isEmpty
    out.mayWait = !given.isEmpty
    return out
  }

  /// Takes the sockets of the node that answers at the admin socket, which then drains. Whatever is wrong
  /// is found before it lets go of anything: until this returns or throws late, it serves on.
  public static func fromPredecessor(
    settings: NodeSettings, log: Log
  ) throws(Fault) -> Inheritance {
    var out = Inheritance()
    let line: DescriptorLine
    do {
      line = try DescriptorLine(connectingTo: settings.adminSocket)
    } catch {
      throw Fault(
        .unreachable,
        "there is no node to take over from: \(error). Start without --takeover, or name its "
          + "admin_socket")
    }
    do {
      try line.send(HotRestartLines.hello)
      let (offer, sockets) = try answer(line)
      try offer.check(settings)
      guard offer.sockets.count == sockets.count else {
        throw Fault(
          .internal,
          "the running node named \(offer.sockets.count) sockets and sent "
            + "\(sockets.count)")
      }
      for (name, socket) in zip(offer.sockets, sockets) {
        try check(name, socket, settings, from: "the running node")
        out.sockets[name] = socket
      }
      try NodeHost.listenerCertificates(settings)
      // Listeners that the running node does not serve yet are bound now: an address in use must
      // stop us here.
      for place in settings.listening where out.sockets[place.name] == nil {
        do {
          out.sockets[place.name] = try place.bind()
        } catch {
          throw Fault(.unavailable, "\(error) (setting \(place.name))")
        }
      }
      try line.send(HotRestartLines.take)
      guard
        try line.receive(within: NodeLimits.hotRestartAnswerTimeout)?.line == HotRestartLines.taken
      else {
        throw Fault(.conflict, "the running node is draining already, or handed over to another")
      }
      out.admin = try ListenSocket(.unix(path: settings.adminSocket), replacing: true)
      log.info("sockets taken over", ["pid": .of(offer.process)])
    } catch let fault as Fault {
      throw fault
    } catch {
      throw Fault(.unavailable, "taking over at \(settings.adminSocket): \(error)")
    }
    out.mayWait = true
    return out
  }

  private static func answer(
    _ line: DescriptorLine
  ) throws -> (HotRestartOffer, [ListenSocket]) {
    guard let (text, sockets) = try line.receive(within: NodeLimits.hotRestartAnswerTimeout),
      let offer = HotRestartOffer(line: text)
    else {
      throw Fault(
        .unimplemented,
        "the running node does not support this kind of hot restart, or is starting or draining")
    }
    return (offer, sockets)
  }

  /// A listener that comes from elsewhere must be what the settings say.
  private static func check(
    _ name: String, _ socket: ListenSocket, _ settings: NodeSettings, from source: String
  ) throws(Fault) {
    guard let known = settings.listening.first(where: { $0.name == name }) else {
      throw Fault(
        .badSetting,
        "\(source) passes a socket \"\(name)\" on \(socket.endpoint): no setting has this name or "
          + "address")
    }
    guard known.isFilled(by: socket) else {
      let ours = known.place?.description ?? "off"
      throw Fault(
        .badSetting,
        "\(source) listens on \(socket.endpoint) for \(name), the settings say \(ours): make them "
          + "equal, or stop it first")
    }
  }
}

/// A listener as the settings have it.
struct ListenPlace {
  /// That of its setting.
  var name: String
  /// nil: off.
  var place: HostPort?
  var isDatagram = false

  func isFilled(by socket: ListenSocket) -> Bool {
    guard let place, let endpoint = Endpoint(place.description) else { return false }
    return socket.isDatagram == isDatagram && socket.isBound(to: endpoint)
  }

  /// nil: it is off.
  func bind() throws(SocketError) -> ListenSocket? {
    guard let place, let endpoint = Endpoint(place.description) else { return nil }
    return isDatagram
      ? try ListenSocket(datagrams: DatagramAddress(host: place.host, port: place.port))
      : try ListenSocket(endpoint)
  }
}

extension NodeSettings {
  var listening: [ListenPlace] {
    let streams: [(String, HostPort?)] = [
      ("grpc", grpc), ("grpc_tls", grpcTls), ("http", http), ("http_tls", httpTls),
      ("registry.listen", registryAddress), ("registry.api", registryApi),
      ("federation.listen", federationAddress), ("cluster.listen", cluster?.listen),
      ("p2p.listen", p2p?.listen), ("probes.listen", probes.listen),
      ("edge", edge), ("edge_tls", edgeTls),
    ]
    let peers = p2p.flatMap { $0.acceptsQuic ? $0.listen : nil }
    return streams.map { ListenPlace(name: $0, place: $1) } + [
      ListenPlace(name: "p2p.quic", place: peers, isDatagram: true),
      ListenPlace(name: "quic", place: quic, isDatagram: true),
    ]
  }
}

/// The lines of a takeover, over the admin socket: hello, the offer with the sockets, take, taken.
/// Their first byte is not that of HTTP/2, which the socket speaks otherwise.
///
/// The successor sends `takeover 1`; the socket's permissions decide who may. It then checks the offer while the running node
/// serves as usual. Its `take` is the point of no return: if the successor dies afterwards, no process serves until a
/// supervisor starts another.
enum HotRestartLines {
  static let hello = "takeover 1"
  static let take = "take"
  static let taken = "taken"
  static let firstByte = UInt8(ascii: "t")
}

/// The running node's word on itself, on one line; its sockets come with it in this order.
struct HotRestartOffer: Equatable {
  var process: Int
  /// The format of its archive.
  var format: UInt32
  /// Device and inode of its data directory.
  var directory: String
  /// Names of settings.
  var sockets: [String]

  init(process: Int, format: UInt32, directory: String, sockets: [String]) {
    self.process = process
    self.format = format
    self.directory = directory
    self.sockets = sockets
  }

  init?(line: String) {
    let words = line.split(separator: " ")
    guard words.count >= 4, words[0] == "offer", let process = Int(words[1]),
      let format = UInt32(words[2])
    else { return nil }
    self.init(
      process: process, format: format, directory: String(words[3]),
      sockets: words[4...].map(String.init))
  }

  var line: String {
    (["offer", "\(process)", "\(format)", directory] + sockets).joined(separator: " ")
  }

  /// Refuses an offer when this program could not go on where that node stops.
  func check(_ settings: NodeSettings) throws(Fault) {
    guard directory == HotRestartOffer.identity(settings.data) else {
      throw Fault(
        .badSetting,
        "the node at \(settings.adminSocket) has another data directory than \(settings.data)")
    }
    guard format <= Store.format else {
      throw Fault(
        .unimplemented,
        "the running node's archive has format \(format), this program knows \(Store.format)")
    }
  }

  static func identity(_ path: String) -> String { fileIdentity(path) ?? "-" }
}
