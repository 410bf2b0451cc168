internal import Base
internal import CNgtcp2
public import Loop

/// A UDP socket with its QUIC connections, those that it accepts and those that it dials. Used on its loop's thread.
public final class QuicEndpoint: DatagramSocket, @unchecked Sendable {
  /// Makes the driver of a connection that a peer opens.
  public typealias Maker = (PeerAddress) -> QuicDriver

  var certificate: QuicCertificate
  let profile: QuicProfile
  private(set) var lane = Lane()
  /// On the endpoint that reads a shared socket: the ways to lanes 1 and up.
  var forwarders: [PacketForwarder] = []
  /// A listener's Initial packets: first they are screened, which is cheap, and then the admitted ones get a key exchange.
  private var screenings: InitialQueue?
  private var keyExchanges: InitialQueue?
  /// The time that both queues have worked.
  var initialNanoseconds: Int64 = 0
  var isRefusing = false
  /// Closes the connections in order when the loop stops, so that peers need no timeout.
  public var closesWithLoop = false
  let maker: Maker?
  /// Accepted beside the protocol of `profile`, if there is a `maker`.
  public var secondService: QuicService?
  /// Connections by the names that packets give them: each has several.
  private var table: [ConnectionName: QuicConnection] = [:]
  private var open: [ObjectIdentifier: QuicConnection] = [:]
  /// Connections that were dialled, by address: a peer that has forgotten its connection does not know the connection's name.
  private var dialled: [DatagramAddress: [QuicConnection]] = [:]
  private var dirty: [QuicConnection] = []
  /// Connections whose peers have not proved who they are.
  private var unproved = 0
  private(set) var isFull = false
  /// Packets on their way out: as many as one system call takes.
  let output = UnsafeMutableBufferPointer<UInt8>.allocate(capacity: 65_000)
  private let retrySecret: [UInt8]
  let reset: ResetTokens
  private var isAccepting = true

  /// `secret`: the same for all processes that follow one another at an address, so
  /// that peers of the one before hear at once that it is gone; nil: a random one. `maker` nil: only dials.
  public init(
    _ socket: ListenSocket, on loop: EventLoop, _ certificate: QuicCertificate,
    profile: QuicProfile, secret: [UInt8]? = nil, _ maker: Maker?
  ) throws(SocketError) {
    self.certificate = certificate
    self.profile = profile
    self.maker = maker
    var random = [UInt8](repeating: 0, count: 32)
    gnutls_rnd(GNUTLS_RND_KEY, &random, random.count)
    retrySecret = random
    reset = ResetTokens(secret: secret ?? random)
    try super.init(socket, on: loop)
  }

  /// The same at an address; port 0: any.
  public convenience init(
    _ address: DatagramAddress, on loop: EventLoop, _ certificate: QuicCertificate,
    profile: QuicProfile, secret: [UInt8]? = nil, _ maker: Maker?
  ) throws(SocketError) {
    try self.init(
      ListenSocket(datagrams: address), on: loop, certificate, profile: profile, secret: secret,
      maker)
  }

  deinit { output.deallocate() }

  /// Makes this endpoint a lane of a listener, before it starts.
  func join(_ lane: Lane) {
    self.lane = lane
    screenings = InitialQueue(self, leastShare: Limits.quicScreeningShare) { [unowned self] in
      screen($0, $1)
    }
    keyExchanges = InitialQueue(self, leastShare: Limits.quicKeyExchangeShare) { [unowned self] in
      dispatch($0, $1)
    }
    trackPaths()
    closesWithLoop = true
  }

  public var connections: Int { open.count }

  /// Begins to connect. The driver hears `ready` or `closed`. `serverName`: the name that a trusted certificate must have.
  /// `profile`: in place of the endpoint's.
  @discardableResult public func dial(
    _ address: DatagramAddress, serverName: String? = nil, profile: QuicProfile? = nil,
    _ driver: QuicDriver
  ) throws(QuicFault) -> QuicConnection {
    guard open.count < self.profile.connections else { throw QuicFault("too many connections") }
    let path = DatagramPath(local: self.address, remote: address)
    let connection = try QuicConnection(
      self, path, driver, accepting: nil, serverName: serverName, profile: profile ?? self.profile)
    dialled[address, default: []].append(connection)
    keep(connection)
    return connection
  }

  /// Takes no new connections: whoever asks for one asks again, and then another process answers. Open ones go on.
  public func stopAccepting() { isAccepting = false }

  /// Sends a packet that means nothing there: a NAT on the way lets answers to it in.
  public func knock(at address: DatagramAddress) {
    // So short that nobody answers it with a reset (RFC 9000 section 10.3).
    var packet = [UInt8](repeating: 0, count: 16)
    gnutls_rnd(GNUTLS_RND_NONCE, &packet, packet.count)
    // Like a packet of a connection that is open (RFC 9000 section 17.3), of which there is none.
    packet[0] = packet[0] & 0x3F | 0x40
    sendPacket(packet, over: DatagramPath(local: self.address, remote: address))
  }

  /// Ends all connections and receives no more.
  public func close() {
    for connection in Array(open.values) {
      connection.close()
      connection.deliver()
    }
    table = [:]
    closeSocket()
  }

  public override func receiveLoopStopped() {
    if closesWithLoop { close() } else { closeSocket() }
    dirty = []
  }

  // MARK: for its connections

  /// One clock for all calls of the library: the loop's.
  var time: UInt64 { UInt64(loop.now.monotonic.nanoseconds) }

  func markDirty(_ connection: QuicConnection) {
    if connection.isDirty { return }
    connection.isDirty = true
    dirty.append(connection)
    markDirty()
  }

  func add(_ name: ConnectionName, _ connection: QuicConnection) {
    table[name] = connection
    connection.names.insert(name)
  }

  func remove(_ name: ConnectionName, _ connection: QuicConnection) {
    table[name] = nil
    connection.names.remove(name)
  }

  private func keep(_ connection: QuicConnection) {
    open[ObjectIdentifier(connection)] = connection
    unproved += 1
    markDirty(connection)
  }

  func noteProved() { unproved -= 1 }

  /// Forgets a connection that is over, once its peer has had time to hear so.
  func retire(_ connection: QuicConnection, lingers: Bool) {
    open[ObjectIdentifier(connection)] = nil
    if let place = connection.dialled {
      dialled[place]?.removeAll { $0 === connection }
      if dialled[place]?.isEmpty == true { dialled[place] = nil }
    }
    if !lingers {
      for name in connection.names { table[name] = nil }
      return
    }
    loop.schedule(after: .seconds(1)) { [weak self] in
      for name in connection.names { self?.table[name] = nil }
    }
  }

  /// Sends packets. Those that a full socket refuses are lost, and sent again as other losses are.
  func sendPackets(_ bytes: UnsafeRawBufferPointer, segment: Int, over path: DatagramPath) {
    if !send(bytes, segment: segment, over: path) { isFull = true }
  }

  func sendPacket(_ packet: [UInt8], over path: DatagramPath) {
    if !packet.isEmpty { _ = packet.withUnsafeBytes { send($0, segment: 0, over: path) } }
  }

  // MARK: from the socket

  public override func receiveWritable() {
    isFull = false
    for connection in open.values { markDirty(connection) }
  }

  public override func receive(
    _ bytes: UnsafeRawBufferPointer, segment: Int, over path: DatagramPath
  ) {
    var rest = bytes
    while !rest.isEmpty {
      let train = PacketTrain(taking: &rest, segment: segment)
      let index = lane.index(of: train.bytes)
      if index == 0 { receive(train, path) } else { forwarders[index - 1].add(train, path) }
    }
  }

  /// Delivers events before the turn ends, so that answers share packets with acknowledgements.
  public override func receiveBatchEnd() {
    for forwarder in forwarders { forwarder.post() }
    for connection in dirty { connection.deliver() }
  }

  public override func receiveRouteChange() {
    for connection in dialled.values.joined() { connection.receiveRouteChange() }
  }

  public override func receiveRefused(_ quoted: UnsafeRawBufferPointer) {
    var head = ngtcp2_version_cid()
    let start = quoted.baseAddress?.assumingMemoryBound(to: UInt8.self)
    for connection in dialled.values.joined() {
      // The quoted connection id shows that the sender of the ICMP message has seen the packet.
      let expected = connection.peerName
      if ngtcp2_pkt_decode_version_cid(&head, start, quoted.count, expected.datalen) == 0,
        ConnectionName(head.dcid, head.dcidlen) == ConnectionName(expected)
      {
        connection.finish("Connection refused")
      }
    }
  }

  func receive(_ train: PacketTrain, _ path: DatagramPath) {
    if let name = train.destination, let connection = table[name] {
      return connection.receive(train, over: path)
    }
    for packet in train { receivePacket(packet, path) }
  }

  private func receivePacket(_ packet: UnsafeRawBufferPointer, _ path: DatagramPath) {
    let start = packet.baseAddress?.assumingMemoryBound(to: UInt8.self)
    var head = ngtcp2_pkt_hd()
    guard let screenings, ngtcp2_accept(&head, start, packet.count) == 0 else {
      return dispatch(packet, path)
    }
    guard let connection = table[ConnectionName(head.dcid)] else {
      return screenings.add(packet, path)
    }
    if connection.hasExchangedKeys {
      connection.receive(packet, over: path)
    } else {
      keyExchanges?.add(packet, path)
    }
  }

  /// Queues a stranger's Initial packet for a key exchange, or turns the stranger away.
  private func screen(_ packet: UnsafeRawBufferPointer, _ path: DatagramPath) {
    let start = packet.baseAddress?.assumingMemoryBound(to: UInt8.self)
    var head = ngtcp2_pkt_hd()
    guard let keyExchanges, ngtcp2_accept(&head, start, packet.count) == 0 else { return }
    var first = AcceptedPacket(head)
    if table[first.destination] != nil
      || admit(&first, path, handshakes: unproved + keyExchanges.count)
    {
      keyExchanges.add(packet, path)
    }
  }

  /// Hands a packet to its connection, which the packet may open.
  func dispatch(_ packet: UnsafeRawBufferPointer, _ path: DatagramPath) {
    let start = packet.baseAddress?.assumingMemoryBound(to: UInt8.self)
    var head = ngtcp2_version_cid()
    let code = ngtcp2_pkt_decode_version_cid(&head, start, packet.count, ConnectionName.bytes)
    if code == NGTCP2_ERR_VERSION_NEGOTIATION { return offerVersion(head, path) }
    guard code == 0, let name = ConnectionName(head.dcid, head.dcidlen) else { return }
    if let connection = table[name] { return connection.receive(packet, over: path) }
    // A short header belongs to a connection that was there.
    if packet[0] & 0x80 == 0 { return receiveNameless(packet, head, path) }
    guard let maker else { return }
    var first = ngtcp2_pkt_hd()
    guard ngtcp2_accept(&first, start, packet.count) == 0 else { return }
    var accepted = AcceptedPacket(first)
    guard admit(&accepted, path, handshakes: unproved),
      let connection = try? QuicConnection(
        self, path, secondService == nil ? maker(path.remote.peer) : UnselectedDriver(),
        accepting: accepted, profile: profile)
    else { return }
    keep(connection)
    connection.receive(packet, over: path)
    if connection.needsRetry { sendRetry(accepted, path) }
  }

  /// Returns true when a connection may be made for a first packet. Otherwise keeps nothing; may answer with a shorter packet.
  private func admit(_ first: inout AcceptedPacket, _ path: DatagramPath, handshakes: Int) -> Bool {
    guard isAccepting, !isClosed else { return false }
    if isRefusing || open.count >= profile.connections {
      if !isRefusing { TransportCounts.shared.refusedFull.increment() }
      sendPacket(first.refusal(UInt64(NGTCP2_CONNECTION_REFUSED)), over: path)
    } else if !first.hasRetryToken {
      if handshakes < Limits.quicUnproved { return true }
      sendRetry(first, path)
    } else if handshakes < Limits.quicHandshakes {
      if first.checkToken(retrySecret, path.remote, time) { return true }
      sendPacket(first.refusal(UInt64(NGTCP2_INVALID_TOKEN)), over: path)
    }
    return false
  }

  /// RFC 9000 section 8.1.2: has a peer prove its address before anything is kept for it.
  private func sendRetry(_ first: AcceptedPacket, _ path: DatagramPath) {
    TransportCounts.shared.quicRetries.increment()
    sendPacket(first.retry(retrySecret, lane, path.remote, time), over: path)
  }

  /// RFC 9000 section 10.3: a packet by which a peer says that a connection is gone, or one for a connection that is gone here:
  /// then the peer is told so.
  private func receiveNameless(
    _ packet: UnsafeRawBufferPointer, _ head: ngtcp2_version_cid, _ path: DatagramPath
  ) {
    for connection in dialled[path.remote] ?? [] {
      connection.receive(packet, over: path)
      if open[ObjectIdentifier(connection)] == nil { return }
    }
    guard maker != nil, isAccepting, !isClosed,
      let answer = reset.packet(for: head, bytes: packet.count)
    else { return }
    sendPacket(answer, over: path)
  }

  private func offerVersion(_ head: ngtcp2_version_cid, _ path: DatagramPath) {
    var packet = [UInt8](repeating: 0, count: 256)
    var versions = [NGTCP2_PROTO_VER_V1]
    let count = ngtcp2_pkt_write_version_negotiation(
      &packet, packet.count, 0, head.scid, head.scidlen, head.dcid, head.dcidlen, &versions, 1)
    if count > 0 { sendPacket(Array(packet[..<count]), over: path) }
  }

  public override func flush() {
    // A driver that hears something may write: until all is said, or the turn's share is used.
    for _ in 0..<8 where !dirty.isEmpty {
      let list = dirty
      dirty = []
      for connection in list {
        connection.deliver()
        connection.flush()
        connection.isDirty = false
        connection.driver.receiveFlushed()
        connection.deliver()
      }
    }
    if !dirty.isEmpty { markDirty() }
  }
}
