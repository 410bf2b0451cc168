internal import Base
internal import CNgtcp2
public import Loop

/// One connection of an endpoint. Used on its loop's thread.
public final class QuicConnection {
  enum State { case handshaking, open, closing, closed }

  let endpoint: QuicEndpoint
  private(set) var state = State.handshaking
  var driver: QuicDriver
  var profile: QuicProfile
  private(set) var core: OpaquePointer?
  private(set) var tls: QuicTls?
  private let reference = UnsafeMutablePointer<ngtcp2_crypto_conn_ref>.allocate(capacity: 1)
  private let path = UnsafeMutablePointer<ngtcp2_path_storage>.allocate(capacity: 1)
  /// `route` in the library's form.
  private let lastPath = UnsafeMutablePointer<ngtcp2_path_storage>.allocate(capacity: 1)
  private let vectors = UnsafeMutableBufferPointer<ngtcp2_vec>.allocate(capacity: 3)
  /// The path of the last packet sent, and the peer's last validated address.
  private var route: DatagramPath
  private var validated: DatagramAddress
  private var streams: [Int64: QuicStream] = [:]
  /// Streams with output, in turn.
  private var senders: [QuicStream] = []
  /// The sum over all streams.
  private var heldBytes = 0
  private var events = EventQueue()
  private var timer = TimerID.none
  private var timerDue = UInt64.max
  private var refusal: String?
  /// The peer must prove its address before the library goes on.
  private(set) var needsRetry = false
  /// The last packet, for a peer that has not heard it.
  private var farewell: [UInt8] = []
  private var farewells = 0
  private var repeatPolicy = RepeatPolicy()
  private var pacer = Pacer()
  private var recovery = quic_recovery()
  /// Room for one packet.
  private var packetBytes: Int
  /// The costly part of the handshake is done.
  var hasExchangedKeys = false
  var isDirty = false
  /// Where it was dialled; nil: the peer did.
  let dialled: DatagramAddress?
  /// The names that packets for this connection carry.
  var names: Set<ConnectionName> = []

  public var peer: PeerAddress { route.remote.peer }
  /// Meaningful once the connection is closed.
  public private(set) var ending = QuicEnding.closed
  /// The connection id in packets to the peer.
  var peerName: ngtcp2_cid { ngtcp2_conn_get_dcid(core).pointee }
  public var isOpen: Bool { state == .open }
  public var openStreams: Int { streams.count }

  /// - Parameter first: the packet's header when a peer connects; nil dials.
  init(
    _ endpoint: QuicEndpoint, _ route: DatagramPath, _ driver: QuicDriver,
    accepting first: AcceptedPacket?, serverName: String? = nil, profile: QuicProfile
  ) throws(QuicFault) {
    self.endpoint = endpoint
    self.route = route
    validated = route.remote
    dialled = first == nil ? route.remote : nil
    self.driver = driver
    self.profile = profile
    packetBytes = profile.packetBytes
    ngtcp2_path_storage_zero(path)
    lastPath.initialize(to: ngtcp2_path_storage())
    ngtcp2_path_storage_zero(lastPath)
    reference.initialize(
      to: ngtcp2_crypto_conn_ref(
        get_conn: { quicConnection($0?.pointee.user_data).core },
        user_data: Unmanaged.passUnretained(self).toOpaque()))
    driver.link = .passUnretained(self)
    var own = ConnectionName.random(endpoint.lane)
    let user = Unmanaged.passUnretained(self).toOpaque()
    let code = QuicSetup.make(&core, endpoint, profile, route, &own, accepting: first, user)
    guard code == 0 else { throw QuicFault("making a connection", ngtcp2: code) }
    tls = try QuicTls(endpoint, profile, isServer: first != nil, serverName: serverName, reference)
    ngtcp2_conn_set_tls_native_handle(core, UnsafeMutableRawPointer(tls?.session))
    endpoint.add(ConnectionName(own), self)
    if let first { endpoint.add(first.destination, self) }
  }

  deinit {
    driver.link = nil
    ngtcp2_conn_del(core)
    tls = nil
    reference.deallocate()
    path.deallocate()
    lastPath.deallocate()
    vectors.deallocate()
  }

  // MARK: for the driver

  /// Opens a stream. The peer hears of it with its first bytes.
  /// - Throws: when the peer allows no further stream at this time.
  public func openStream(oneWay: Bool = false) throws(QuicFault) -> Int64 {
    guard state == .open else { throw QuicFault("the connection is not open") }
    var id: Int64 = -1
    let code =
      oneWay
      ? ngtcp2_conn_open_uni_stream(core, &id, nil) : ngtcp2_conn_open_bidi_stream(core, &id, nil)
    guard code == 0 else { throw QuicFault("opening a stream", ngtcp2: code) }
    streams[id] = QuicStream(id)
    return id
  }

  /// Queues bytes; returns how many were taken. `writable` follows when the others can be.
  public func write(_ bytes: UnsafeRawBufferPointer, to id: Int64) -> Int {
    guard state == .open, let stream = streams[id] else { return 0 }
    let taken = stream.write(bytes)
    if !stream.isStopped { heldBytes += taken }
    if taken > 0 { addSender(stream) }
    return taken
  }

  /// True when the peer allows another bidirectional stream.
  public var canOpenStream: Bool { state == .open && ngtcp2_conn_get_streams_bidi_left(core) > 0 }

  /// Returns how many of `count` bytes fit the stream's queue and the peer's window. After 0, `writable` follows.
  public func space(for count: Int, on id: Int64) -> Int {
    guard state == .open, let stream = streams[id], !stream.isStopped else { return 0 }
    let credit = Int(ngtcp2_conn_get_max_stream_data_left(core, id)) - stream.unsentBytes
    stream.awaitsCredit = credit <= 0
    return stream.space(for: max(0, min(count, credit)))
  }

  /// Queues `head`, then `count` bytes that `produce` writes piece by piece, whether there is room or not.
  public func append(
    _ head: UnsafeRawBufferPointer, count: Int = 0, to id: Int64,
    _ produce: (UnsafeMutableRawPointer, Int) -> Void = { _, _ in }
  ) {
    guard state == .open, let stream = streams[id], !stream.isStopped, !stream.isFinished else {
      return
    }
    stream.append(head)
    stream.append(count, produce)
    heldBytes += head.count + count
    addSender(stream)
  }

  /// Bytes of a stream that are queued and in no packet yet.
  public func unsentBytes(of id: Int64) -> Int { streams[id]?.unsentBytes ?? 0 }

  /// Asks for a flush, and with it for the driver's `fill` and `receiveFlushed`.
  public func markDirty() { endpoint.markDirty(self) }

  /// Turns PINGs on a silent connection on or off. They are on after the handshake.
  public func setKeepalive(_ isOn: Bool) {
    var pause = UInt64(profile.keepalive.nanoseconds)
    if let idle = ngtcp2_conn_get_remote_transport_params(core)?.pointee.max_idle_timeout, idle > 0
    {
      pause = min(pause, max(idle / 2, 500_000_000))
    }
    ngtcp2_conn_set_keep_alive_timeout(core, isOn ? pause : 0)
  }

  /// Asks the peer to send no more on a stream (STOP_SENDING).
  public func stopReading(_ id: Int64, code: UInt64) {
    guard state == .open else { return }
    quic_shutdown_stream_read(core, id, code)
    endpoint.markDirty(self)
  }

  /// Lets no more than `bytes` of a stream wait for the peer.
  public func bound(_ id: Int64, to bytes: Int) {
    streams[id]?.mostBytes = min(bytes, Limits.quicQueueBytes)
  }

  /// Says that nothing more comes on a stream, after what is queued.
  public func finish(_ id: Int64) {
    guard state == .open, let stream = streams[id], !stream.isFinished else { return }
    stream.finish()
    addSender(stream)
  }

  /// Gives a stream up, in both directions.
  public func reset(_ id: Int64, code: UInt64 = 0) {
    guard state == .open, streams[id] != nil else { return }
    quic_shutdown_stream(core, id, code)
    stopOutput(id)
    endpoint.markDirty(self)
  }

  /// Gives the peer room for as many bytes as were used.
  public func consume(_ count: Int, of id: Int64) {
    guard state == .open, count > 0 else { return }
    ngtcp2_conn_extend_max_stream_offset(core, id, UInt64(count))
    ngtcp2_conn_extend_max_offset(core, UInt64(count))
    endpoint.markDirty(self)
  }

  /// Ends the connection and all of its streams.
  public func close(_ reason: String = "closed here", code: UInt64? = nil) {
    var error = ngtcp2_ccerr()
    ngtcp2_ccerr_set_application_error(&error, code ?? profile.closeCode, nil, 0)
    end(reason, telling: &error)
  }

  private func addSender(_ stream: QuicStream) {
    if !stream.isListed { senders.append(stream) }
    stream.isListed = true
    endpoint.markDirty(self)
  }

  // MARK: packets in

  func receive(_ bytes: UnsafeRawBufferPointer, over path: DatagramPath) {
    receive(PacketTrain(bytes, segment: bytes.count), over: path)
  }

  func receive(_ train: PacketTrain, over path: DatagramPath) {
    if state == .closing { return repeatFarewell() }
    guard state != .closed else { return }
    let time = endpoint.time
    let code: Int32 = QuicSetup.withPath(path) { way in
      var info = ngtcp2_pkt_info()
      var rest = train
      while let packet = rest.next() {
        events.expectedBytes = packet.count + rest.bytes.count
        let code = ngtcp2_conn_read_pkt_versioned(
          core, way, NGTCP2_PKT_INFO_VERSION, &info,
          packet.baseAddress?.assumingMemoryBound(to: UInt8.self), packet.count, time)
        if code != 0 { return code }
      }
      return 0
    }
    if code != 0 { receive(fault: code, "the peer sent what does not fit") }
    if state == .open, dialled == nil, tls != nil {
      // ngtcp2 has the keys and updates them by itself.
      ngtcp2_conn_set_tls_native_handle(core, nil)
      tls = nil
    }
    endpoint.markDirty(self)
    if events.isRipe { deliver() }
  }

  /// Falls back to short packets: ngtcp2 does not see that a dialled connection has another path, whose MTU may be smaller.
  func receiveRouteChange() {
    packetBytes = Limits.quicSafePacketBytes
    driver.receiveRouteChange()
  }

  /// Delivers what the callbacks of ngtcp2 have noted: inside of them little of it may be called.
  func deliver() {
    while !events.isEmpty { driver.receive(events.take()) }
  }

  private func receive(fault code: Int32, _ doing: String) {
    if state == .closing || state == .closed { return }
    switch code {
    case NGTCP2_ERR_DRAINING: return finish("closed by the peer")
    case NGTCP2_ERR_IDLE_CLOSE:
      ending = .idleTimeout
      return finish("nothing was heard of the peer")
    case NGTCP2_ERR_HANDSHAKE_TIMEOUT:
      ending = .handshakeTimeout
      return finish("the peer does not answer")
    case NGTCP2_ERR_DROP_CONN, NGTCP2_ERR_RETRY:
      needsRetry = code == NGTCP2_ERR_RETRY
      return finish("not a connection")
    default: break
    }
    var error = ngtcp2_ccerr()
    ending = code == NGTCP2_ERR_CRYPTO ? .tlsFailure : .protocolError
    if code == NGTCP2_ERR_CRYPTO {
      ngtcp2_ccerr_set_tls_alert(&error, ngtcp2_conn_get_tls_alert(core), nil, 0)
    } else {
      ngtcp2_ccerr_set_liberr(&error, code, nil, 0)
    }
    end(refusal ?? QuicFault(doing, ngtcp2: code).description, telling: &error)
  }

  private func end(_ reason: String, telling error: inout ngtcp2_ccerr) {
    guard state == .open || state == .handshaking else { return }
    var info = ngtcp2_pkt_info()
    var packet = [UInt8](repeating: 0, count: 1_500)
    let count = ngtcp2_conn_write_connection_close_versioned(
      core, &path.pointee.path, NGTCP2_PKT_INFO_VERSION, &info, &packet, packet.count, &error,
      endpoint.time)
    finish(reason)
    guard count > 0 else { return }
    farewell = Array(packet.prefix(count))
    state = .closing
    repeatFarewell()
  }

  private func repeatFarewell() {
    if farewells == 3 { return }
    farewells += 1
    endpoint.sendPacket(farewell, over: route)
  }

  /// Ends the connection without a packet. Its names stay for a moment, unless a stranger's handshake failed.
  func finish(_ reason: String) {
    if state == .closed || state == .closing { return }
    let lingers = state == .open || dialled != nil
    if state == .handshaking { endpoint.noteProved() }
    state = .closed
    endpoint.loop.cancel(timer)
    events.append(.closed(reason))
    endpoint.retire(self, lingers: lingers)
    endpoint.markDirty(self)
  }

  // MARK: packets out

  /// Sends what there is to send and the network takes.
  func flush() {
    guard state == .open || state == .handshaking else { return }
    if ngtcp2_conn_get_expiry(core) <= endpoint.time {
      let code = ngtcp2_conn_handle_expiry(core, endpoint.time)
      if code != 0 { return receive(fault: code, "waiting for the peer") }
    }
    let before = updateRecovery()
    // ngtcp2 never lowers a path's MTU.
    if before.suggestsBlackHole { packetBytes = Limits.quicSafePacketBytes }
    // During the handshake ngtcp2 pads packets to the room that it is given.
    var batch = DatagramBatch(
      endpoint, state == .open ? packetBytes : Limits.quicSafePacketBytes, over: route)
    let time = endpoint.time
    pacer.refill(window: before.cwnd, roundTrip: before.min_rtt, at: time)
    let isLossy = repeatPolicy.isLossy(at: endpoint.loop.now.monotonic)
    var duplicates: [[UInt8]] = []
    while !endpoint.isFull {
      if state == .open, heldBytes < Limits.quicHeldBytes, isRunningDry { driver.fill() }
      let count = writePacket(to: batch.free, at: time)
      if count < 0 { return receive(fault: Int32(count), "sending") }
      if count == 0 { break }
      let newRoute = takeNewRoute()
      // Copies must not add to the bytes that an address gets before it is validated.
      if isLossy, route.remote == validated,
        updateRecovery().bytes_in_flight <= RepeatPolicy.flightBytes
      {
        duplicates.append(Array(batch.free[..<count]))
      }
      batch.add(count, over: newRoute)
      pacer.spend(count)
    }
    batch.send()
    let after = updateRecovery()
    if state == .open, profile.repeatsPackets {
      repeatPackets(duplicates, before.bytes_in_flight, after)
    }
    setTimer()
  }

  /// Returns the path of the packet just written, or nil when the last packet had the same.
  private func takeNewRoute() -> DatagramPath? {
    guard ngtcp2_path_eq(&path.pointee.path, &lastPath.pointee.path) == 0,
      let next = DatagramPath(path.pointee.path)
    else { return nil }
    ngtcp2_path_copy(&lastPath.pointee.path, &path.pointee.path)
    route = next
    return next
  }

  private func updateRecovery() -> quic_recovery {
    quic_update_recovery(&recovery, core, heldBytes > 0, endpoint.time)
    return recovery
  }

  /// Tells the policy of the last loss, and sends the copies of a flush if the policy wants them.
  private func repeatPackets(_ duplicates: [[UInt8]], _ flightBefore: UInt64, _ stat: quic_recovery)
  {
    if stat.loss_ts != 0, stat.min_rtt != .max {
      repeatPolicy.receiveLoss(
        at: Instant(nanoseconds: Int64(stat.loss_ts)),
        roundTrip: Interval(nanoseconds: Int64(stat.min_rtt)))
    }
    guard !duplicates.isEmpty,
      RepeatPolicy.repeats(
        flightBefore: Int(flightBefore), flightAfter: Int(stat.bytes_in_flight),
        hasBacklog: nextSender() != nil)
    else { return }
    endpoint.loop.schedule(after: RepeatPolicy.delay) { [self, route] in
      guard state == .open, route.remote == validated else { return }
      for copy in duplicates { endpoint.sendPacket(copy, over: route) }
    }
  }

  /// True when the queued bytes would not fill a packet.
  private var isRunningDry: Bool {
    var bytes = 0
    for stream in senders where stream.hasOutput {
      bytes += stream.unsentBytes
      if bytes >= packetBytes { return false }
    }
    return true
  }

  /// One packet of whatever is to be sent, with bytes of as many streams as fit. Returns its length, 0 when there is none, or the
  /// library's fault.
  private func writePacket(to place: UnsafeMutableBufferPointer<UInt8>, at time: UInt64) -> Int {
    while true {
      // Acknowledgements and retransmissions do not wait for the pacer.
      let stream = pacer.hasCredit ? nextSender() : nil
      var flags = UInt32(stream == nil ? 0 : NGTCP2_WRITE_STREAM_FLAG_MORE)
      var parts = 0
      if let stream {
        let filled = stream.fill(vectors)
        parts = filled.count
        if stream.isFinished, filled.holdsEnd { flags |= UInt32(NGTCP2_WRITE_STREAM_FLAG_FIN) }
      }
      var accepted = -1
      var info = ngtcp2_pkt_info()
      let count = ngtcp2_conn_writev_stream_versioned(
        core, &path.pointee.path, NGTCP2_PKT_INFO_VERSION, &info, place.baseAddress, place.count,
        &accepted, flags, stream?.id ?? -1, vectors.baseAddress, parts, time)
      if let stream, accepted >= 0 {
        stream.noteSent(accepted, withEnd: flags & UInt32(NGTCP2_WRITE_STREAM_FLAG_FIN) != 0)
      }
      switch Int32(clamping: count) {
      case NGTCP2_ERR_WRITE_MORE: continue
      case NGTCP2_ERR_STREAM_SHUT_WR:
        guard let stream else { return count }
        stopOutput(stream.id)
        events.append(.stopped(stream.id))
      case NGTCP2_ERR_STREAM_DATA_BLOCKED, NGTCP2_ERR_STREAM_NOT_FOUND:
        stream?.isBlocked = true
      default:
        // The next packet begins with another stream.
        if count > 0, senders.count > 1 { senders.append(senders.removeFirst()) }
        return count
      }
    }
  }

  private func nextSender() -> QuicStream? {
    while let stream = senders.first {
      if stream.hasOutput { return stream }
      stream.isListed = false
      senders.removeFirst()
    }
    return nil
  }

  /// A timer that is due early looks again; only one that is due too late is set anew.
  private func setTimer() {
    let due = min(ngtcp2_conn_get_expiry(core), pacer.due)
    if due == .max || due >= timerDue || state == .closed || state == .closing { return }
    endpoint.loop.cancel(timer)
    timerDue = due
    let pause = due > endpoint.time ? Int64(due - endpoint.time) : 0
    timer = endpoint.loop.schedule(after: Interval(nanoseconds: pause)) { [self] in
      timerDue = .max
      endpoint.markDirty(self)
    }
  }

  // MARK: from the library, inside its calls

  func acceptsPeer() -> Bool {
    guard let tls else { return false }
    do throws(QuicFault) {
      refusal = driver.objection(to: try tls.peerCertificate())
    } catch {
      refusal = error.description
    }
    return refusal == nil
  }

  func acceptsServer() -> Bool {
    guard let tls else { return false }
    do throws(QuicFault) { try tls.verifyServer() } catch { refusal = error.description }
    return refusal == nil
  }

  /// Counts a migration. ngtcp2 also validates the path that the peer has left.
  func noteValidated(_ path: DatagramPath) {
    guard path.remote != validated, path == DatagramPath(ngtcp2_conn_get_path(core).pointee) else {
      return
    }
    validated = path.remote
    TransportCounts.shared.quicMigrations.increment()
  }

  func noteReady() {
    state = .open
    endpoint.noteProved()
    setKeepalive(true)
    events.append(.ready)
  }

  func noteOpened(_ id: Int64) {
    streams[id] = QuicStream(id)
    events.append(.opened(id))
  }

  func note(_ id: Int64, _ bytes: UnsafeBufferPointer<UInt8>, isLast: Bool) {
    if !bytes.isEmpty { events.append(bytes, of: id) }
    if isLast { events.append(.ended(id)) }
  }

  func noteAcknowledged(_ id: Int64, upTo offset: UInt64) {
    guard let stream = streams[id] else { return }
    heldBytes -= stream.heldBytes
    if stream.noteAcknowledged(upTo: offset) { events.append(.writable(id)) }
    heldBytes += stream.heldBytes
    quic_note_stream_losses(&recovery, core, id, &stream.lostPackets, endpoint.time)
  }

  func noteSpace(_ id: Int64) {
    guard let stream = streams[id] else { return }
    if stream.awaitsCredit { events.append(.writable(id)) }
    stream.awaitsCredit = false
    stream.isBlocked = false
    if stream.hasOutput { addSender(stream) }
  }

  func noteReset(_ id: Int64, _ code: UInt64) { events.append(.reset(id, code: code)) }

  /// Drops a stream's further output, and wakes a driver that waits for room.
  private func stopOutput(_ id: Int64) {
    if streams[id]?.stop() ?? false { events.append(.writable(id)) }
  }

  func noteOver(_ id: Int64) {
    guard let stream = streams.removeValue(forKey: id) else { return }
    heldBytes -= stream.heldBytes
    events.append(.over(id))
    // Streams that the peer opened make room for its next ones.
    if id & 2 == 0, (id & 1 == 1) != (ngtcp2_conn_is_server(core) != 0) {
      ngtcp2_conn_extend_max_streams_bidi(core, 1)
    }
  }
}
