internal import Base
internal import CNgtcp2
internal import Loop

/// The connection behind the pointer that the C libraries hand back.
///
/// SAFETY: a connection frees its handles of both libraries before it goes, and they call nothing afterwards.
func quicConnection(_ pointer: UnsafeMutableRawPointer?) -> QuicConnection {
  guard let pointer else { invariantFailure("a callback without its connection") }
  return Unmanaged<QuicConnection>.fromOpaque(pointer).takeUnretainedValue()
}

func quicConnection(_ session: gnutls_session_t?) -> QuicConnection {
  let reference = gnutls_session_get_ptr(session)?.assumingMemoryBound(
    to: ngtcp2_crypto_conn_ref.self)
  return quicConnection(reference?.pointee.user_data)
}

/// The callback `path_validation` of ngtcp2 0.12.
private func notePathValidation(
  _: OpaquePointer?, _: UInt32, _ path: UnsafePointer<ngtcp2_path>?,
  _ result: ngtcp2_path_validation_result, _ user: UnsafeMutableRawPointer?
) -> Int32 {
  if result == NGTCP2_PATH_VALIDATION_RESULT_SUCCESS,
    let path = path.flatMap({ DatagramPath($0.pointee) })
  {
    quicConnection(user).noteValidated(path)
  }
  return 0
}

/// The same for 1.x, which also passes the old path.
private func notePathValidation(
  _ core: OpaquePointer?, _ flags: UInt32, _ path: UnsafePointer<ngtcp2_path>?,
  _: UnsafePointer<ngtcp2_path>?, _ result: ngtcp2_path_validation_result,
  _ user: UnsafeMutableRawPointer?
) -> Int32 {
  notePathValidation(core, flags, path, result, user)
}

/// Makes the C libraries' handles of a connection.
enum QuicSetup {
  static func make(
    _ core: inout OpaquePointer?, _ endpoint: QuicEndpoint, _ profile: QuicProfile,
    _ path: DatagramPath, _ own: inout ngtcp2_cid, accepting first: AcceptedPacket?,
    _ user: UnsafeMutableRawPointer
  ) -> Int32 {
    var settings = settings(profile, at: endpoint.time)
    var parameters = parameters(profile)
    var callbacks = callbacks(isServer: first != nil)
    return withPath(path) { way in
      guard var head = first?.head else {
        var destination = ConnectionName.random()
        return ngtcp2_conn_client_new_versioned(
          &core, &destination, &own, way, NGTCP2_PROTO_VER_V1, NGTCP2_CALLBACKS_VERSION,
          &callbacks, NGTCP2_SETTINGS_VERSION, &settings, NGTCP2_TRANSPORT_PARAMS_VERSION,
          &parameters, QuicMemory.allocator, user)
      }
      quic_set_original_dcid(&parameters, first?.original ?? head.dcid)
      if first?.original != nil {
        parameters.retry_scid = head.dcid
        parameters.retry_scid_present = 1
        quic_set_retry_token(&settings, quic_token(head))
      }
      let hasToken = withUnsafeMutableBytes(of: &parameters.stateless_reset_token) {
        endpoint.reset.write(for: &own, to: $0.baseAddress?.assumingMemoryBound(to: UInt8.self))
      }
      parameters.stateless_reset_token_present = hasToken ? 1 : 0
      return ngtcp2_conn_server_new_versioned(
        &core, &head.scid, &own, way, head.version, NGTCP2_CALLBACKS_VERSION, &callbacks,
        NGTCP2_SETTINGS_VERSION, &settings, NGTCP2_TRANSPORT_PARAMS_VERSION, &parameters,
        QuicMemory.allocator,
        user)
    }
  }

  private static func settings(_ profile: QuicProfile, at time: UInt64) -> ngtcp2_settings {
    var settings = ngtcp2_settings()
    ngtcp2_settings_default_versioned(NGTCP2_SETTINGS_VERSION, &settings)
    settings.initial_ts = time
    if profile.windowsGrow {
      settings.max_window = Limits.quicWindowMost
      settings.max_stream_window = Limits.quicStreamWindowMost
    }
    settings.handshake_timeout = UInt64(profile.handshakeTimeout.nanoseconds)
    settings.initial_rtt = UInt64(profile.initialRoundTrip.nanoseconds)
    return settings
  }

  private static func parameters(_ profile: QuicProfile) -> ngtcp2_transport_params {
    var parameters = ngtcp2_transport_params()
    ngtcp2_transport_params_default_versioned(NGTCP2_TRANSPORT_PARAMS_VERSION, &parameters)
    parameters.initial_max_stream_data_bidi_local = profile.streamWindowBytes
    parameters.initial_max_stream_data_bidi_remote = profile.streamWindowBytes
    parameters.initial_max_data = profile.windowBytes
    setFeatures(of: profile, in: &parameters)
    parameters.initial_max_stream_data_uni = profile.streamWindowBytes
    parameters.max_idle_timeout = UInt64(profile.idleTimeout.nanoseconds)
    parameters.active_connection_id_limit = 7
    return parameters
  }

  /// Sets the kinds of streams and frames that the peer may send.
  static func setFeatures(of profile: QuicProfile, in parameters: inout ngtcp2_transport_params) {
    parameters.initial_max_streams_bidi = UInt64(profile.streams)
    parameters.initial_max_streams_uni = UInt64(profile.oneWayStreams)
    // RFC 9221 section 3 recommends this size for "any that fits a packet".
    parameters.max_datagram_frame_size = profile.offersDatagrams ? 65_535 : 0
  }

  static func withPath<T>(
    _ ends: DatagramPath,
    _ work: (UnsafeMutablePointer<ngtcp2_path>) -> T
  ) -> T {
    func address(_ start: UnsafeRawPointer, _ count: Int) -> ngtcp2_addr {
      ngtcp2_addr(
        addr: UnsafeMutablePointer(mutating: start.assumingMemoryBound(to: sockaddr.self)),
        addrlen: ngtcp2_socklen(count))
    }
    return ends.local.withSocketAddress { localStart, localCount in
      ends.remote.withSocketAddress { remoteStart, remoteCount in
        var path = ngtcp2_path(
          local: address(localStart, localCount), remote: address(remoteStart, remoteCount),
          user_data: nil)
        return work(&path)
      }
    }
  }

  private static func callbacks(isServer: Bool) -> ngtcp2_callbacks {
    var calls = ngtcp2_callbacks()
    if isServer {
      calls.recv_client_initial = ngtcp2_crypto_recv_client_initial_cb
    } else {
      calls.client_initial = ngtcp2_crypto_client_initial_cb
      calls.recv_retry = ngtcp2_crypto_recv_retry_cb
    }
    calls.recv_crypto_data = { core, level, offset, bytes, count, user in
      // A server has freed its TLS session after the handshake: clients have nothing more to say in TLS (RFC 9001 section 6).
      if quic_is_1rtt(level), ngtcp2_conn_is_server(core) != 0 {
        return NGTCP2_ERR_CRYPTO
      }
      guard ngtcp2_conn_get_tls_native_handle(core) != nil else { return NGTCP2_ERR_CRYPTO }
      return ngtcp2_crypto_recv_crypto_data_cb(core, level, offset, bytes, count, user)
    }
    calls.recv_tx_key = { _, level, user in
      if quic_is_handshake(level) { quicConnection(user).hasExchangedKeys = true }
      return 0
    }
    calls.path_validation = notePathValidation
    calls.encrypt = ngtcp2_crypto_encrypt_cb
    calls.decrypt = ngtcp2_crypto_decrypt_cb
    calls.hp_mask = ngtcp2_crypto_hp_mask_cb
    calls.update_key = ngtcp2_crypto_update_key_cb
    calls.delete_crypto_aead_ctx = ngtcp2_crypto_delete_crypto_aead_ctx_cb
    calls.delete_crypto_cipher_ctx = ngtcp2_crypto_delete_crypto_cipher_ctx_cb
    calls.get_path_challenge_data = ngtcp2_crypto_get_path_challenge_data_cb
    calls.version_negotiation = ngtcp2_crypto_version_negotiation_cb
    addNames(&calls)
    addStreams(&calls)
    return calls
  }

  private static func addNames(_ calls: inout ngtcp2_callbacks) {
    calls.rand = { bytes, count, _ in _ = gnutls_rnd(GNUTLS_RND_NONCE, bytes, count) }
    calls.get_new_connection_id = { _, name, token, _, user in
      guard let name else { return NGTCP2_ERR_CALLBACK_FAILURE }
      let connection = quicConnection(user)
      name.pointee = ConnectionName.random(connection.endpoint.lane)
      guard connection.endpoint.reset.write(for: name, to: token) else {
        return NGTCP2_ERR_CALLBACK_FAILURE
      }
      connection.endpoint.add(ConnectionName(name.pointee), connection)
      return 0
    }
    calls.remove_connection_id = { _, name, user in
      let connection = quicConnection(user)
      if let name { connection.endpoint.remove(ConnectionName(name.pointee), connection) }
      return 0
    }
  }

  private static func addStreams(_ calls: inout ngtcp2_callbacks) {
    calls.handshake_completed = { _, user in
      quicConnection(user).noteReady()
      return 0
    }
    calls.stream_open = { _, id, user in
      quicConnection(user).noteOpened(id)
      return 0
    }
    calls.recv_stream_data = { _, flags, id, _, bytes, count, user, _ in
      quicConnection(user).note(
        id, UnsafeBufferPointer(start: bytes, count: count),
        isLast: flags & UInt32(NGTCP2_STREAM_DATA_FLAG_FIN) != 0)
      return 0
    }
    calls.acked_stream_data_offset = { _, id, offset, count, user, _ in
      quicConnection(user).noteAcknowledged(id, upTo: offset + count)
      return 0
    }
    calls.extend_max_stream_data = { _, id, _, user, _ in
      quicConnection(user).noteSpace(id)
      return 0
    }
    calls.stream_reset = { _, id, _, code, user, _ in
      quicConnection(user).noteReset(id, code)
      return 0
    }
    // `stream_stop_sending` stays unset: ngtcp2 calls it when this side sends STOP_SENDING, not when the peer does.
    calls.stream_close = { _, _, id, _, user, _ in
      quicConnection(user).noteOver(id)
      return 0
    }
  }
}

extension DatagramPath {
  init?(_ path: ngtcp2_path) {
    guard
      let local = DatagramAddress(socketAddress: path.local.addr, count: Int(path.local.addrlen)),
      let remote = DatagramAddress(socketAddress: path.remote.addr, count: Int(path.remote.addrlen))
    else { return nil }
    self.init(local: local, remote: remote)
  }
}
