// QUIC. Debian's ngtcp2 has its TLS side for GnuTLS only.
#include <ngtcp2/ngtcp2.h>
#include <ngtcp2/ngtcp2_crypto.h>
#include <ngtcp2/ngtcp2_crypto_gnutls.h>
#include <gnutls/abstract.h>
#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>
#include <gnutls/x509.h>

// Debian 12 has ngtcp2 0.12 and Debian 13 has 1.11. Swift uses the names of 1.x, and a `quic_` function where the arguments or
// the meaning differ. One difference is not here, as C cannot wrap a Swift callback: `notePathValidation` has two signatures.

/// A connection's loss recovery and congestion control (RFC 9002). It starts as zeros; times are nanoseconds.
typedef struct {
  uint64_t cwnd, bytes_in_flight, max_tx_udp_payload_size;
  /// UINT64_MAX before the first sample.
  ngtcp2_duration min_rtt;
  /// Probe timeouts since the last acknowledgement.
  size_t pto_count;
  /// The time of the last loss; 0: none.
  ngtcp2_tstamp loss_ts;
  /// For 1.x only: the last estimate, and the start of the current probe timeout, or 0.
  ngtcp2_duration smoothed_rtt;
  ngtcp2_tstamp waiting_ts;
} quic_recovery;

#if NGTCP2_VERSION_NUM >= 0x010000

static inline ngtcp2_vec quic_token(ngtcp2_pkt_hd head) { return (ngtcp2_vec){(uint8_t *)head.token, head.tokenlen}; }

static inline void quic_set_retry_token(ngtcp2_settings *settings, ngtcp2_vec token) {
  settings->token = token.base;
  settings->tokenlen = token.len;
  settings->token_type = NGTCP2_TOKEN_TYPE_RETRY;
}

/// Without the flag, an assertion of the library stops a server at its first connection.
static inline void quic_set_original_dcid(ngtcp2_transport_params *parameters, ngtcp2_cid name) {
  parameters->original_dcid = name;
  parameters->original_dcid_present = 1;
}

static inline void quic_shutdown_stream(ngtcp2_conn *conn, int64_t id, uint64_t code) {
  ngtcp2_conn_shutdown_stream(conn, 0, id, code);
}

static inline void quic_shutdown_stream_read(ngtcp2_conn *conn, int64_t id, uint64_t code) {
  ngtcp2_conn_shutdown_stream_read(conn, 0, id, code);
}

static inline _Bool quic_is_handshake(ngtcp2_encryption_level level) { return level == NGTCP2_ENCRYPTION_LEVEL_HANDSHAKE; }
static inline _Bool quic_is_1rtt(ngtcp2_encryption_level level) { return level == NGTCP2_ENCRYPTION_LEVEL_1RTT; }

/// 1.11 shows neither losses nor probe timeouts, so both are inferred. The window shrinks at a loss. An acknowledgement changes
/// the round trip's estimate or shrinks the flight. `has_data` says that stream data is unacknowledged: a lost MTU probe stays
/// in flight, too, but has no probe timeout.
static inline void quic_update_recovery(quic_recovery *state, ngtcp2_conn *conn, _Bool has_data, ngtcp2_tstamp now) {
  ngtcp2_conn_info info;
  ngtcp2_conn_get_conn_info(conn, &info);
  if (info.cwnd < state->cwnd && info.ssthresh != UINT64_MAX) state->loss_ts = now;
  _Bool is_waiting = has_data && info.bytes_in_flight > 0;
  _Bool has_progress = info.smoothed_rtt != state->smoothed_rtt || info.bytes_in_flight < state->bytes_in_flight;
  if (!is_waiting || has_progress || state->waiting_ts == 0) {
    state->pto_count = 0;
    state->waiting_ts = is_waiting ? now : 0;
  } else if ((now - state->waiting_ts) >> state->pto_count >= ngtcp2_conn_get_pto(conn)) {
    state->pto_count += 1;
    state->loss_ts = state->waiting_ts = now;
  }
  state->cwnd = info.cwnd;
  state->bytes_in_flight = info.bytes_in_flight;
  state->max_tx_udp_payload_size = ngtcp2_conn_get_path_max_tx_udp_payload_size(conn);
  state->min_rtt = info.min_rtt;
  state->smoothed_rtt = info.smoothed_rtt;
}

/// A window at its minimum cannot shrink, so a stream's count of lost packets is watched, too. `known` is its last value.
static inline void quic_note_stream_losses(quic_recovery *state, ngtcp2_conn *conn, int64_t id, size_t *known,
                                           ngtcp2_tstamp now) {
  size_t count = ngtcp2_conn_get_stream_loss_count(conn, id);
  if (count > *known) state->loss_ts = now;
  *known = count;
}

#else

typedef ngtcp2_connection_close_error ngtcp2_ccerr;

static inline void ngtcp2_ccerr_set_application_error(ngtcp2_ccerr *error, uint64_t code, const uint8_t *reason, size_t count) {
  ngtcp2_connection_close_error_set_application_error(error, code, reason, count);
}

static inline void ngtcp2_ccerr_set_tls_alert(ngtcp2_ccerr *error, uint8_t alert, const uint8_t *reason, size_t count) {
  ngtcp2_connection_close_error_set_transport_error_tls_alert(error, alert, reason, count);
}

static inline void ngtcp2_ccerr_set_liberr(ngtcp2_ccerr *error, int code, const uint8_t *reason, size_t count) {
  ngtcp2_connection_close_error_set_transport_error_liberr(error, code, reason, count);
}

static inline ngtcp2_vec quic_token(ngtcp2_pkt_hd head) { return head.token; }

static inline void quic_set_retry_token(ngtcp2_settings *settings, ngtcp2_vec token) { settings->token = token; }

static inline void quic_set_original_dcid(ngtcp2_transport_params *parameters, ngtcp2_cid name) {
  parameters->original_dcid = name;
}

static inline void quic_shutdown_stream(ngtcp2_conn *conn, int64_t id, uint64_t code) {
  ngtcp2_conn_shutdown_stream(conn, id, code);
}

static inline void quic_shutdown_stream_read(ngtcp2_conn *conn, int64_t id, uint64_t code) {
  ngtcp2_conn_shutdown_stream_read(conn, id, code);
}

static inline _Bool quic_is_handshake(ngtcp2_crypto_level level) { return level == NGTCP2_CRYPTO_LEVEL_HANDSHAKE; }
static inline _Bool quic_is_1rtt(ngtcp2_crypto_level level) { return level == NGTCP2_CRYPTO_LEVEL_APPLICATION; }

static inline void quic_update_recovery(quic_recovery *state, ngtcp2_conn *conn, _Bool has_data, ngtcp2_tstamp now) {
  ngtcp2_conn_stat stat;
  ngtcp2_conn_get_conn_stat(conn, &stat);
  state->cwnd = stat.cwnd;
  state->bytes_in_flight = stat.bytes_in_flight;
  state->max_tx_udp_payload_size = stat.max_tx_udp_payload_size;
  state->min_rtt = stat.min_rtt;
  state->pto_count = stat.pto_count;
  // Each loss begins a recovery period or falls into one.
  state->loss_ts = stat.congestion_recovery_start_ts == UINT64_MAX ? 0 : stat.congestion_recovery_start_ts;
}

static inline void quic_note_stream_losses(quic_recovery *state, ngtcp2_conn *conn, int64_t id, size_t *known,
                                           ngtcp2_tstamp now) {}

#endif
