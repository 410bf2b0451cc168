/// Circuits through a relay, and peers on the same network, for libp2p.
extension Limits {
  /// Bytes of one message of the relay's protocols and of AutoNAT, as in go-libp2p; longer: the stream ends.
  public static let p2pRelayMessageBytes = 4 << 10
  /// Seconds from a request to its answer, with the other peer's part in it; longer: it has failed.
  public static let p2pRelayAnswerSeconds: Int64 = 30
  /// Seconds that a reservation lasts, which its peer renews at half; without that it ends, and open circuits go on. One hour
  /// is what the specification asks for.
  public static let p2pReservationSeconds: Int64 = 3_600
  /// Seconds between tries to reach a relay that does not answer: twice as long each time, up to these.
  public static let p2pRelayRetrySeconds: Int64 = 300
  /// Peers that can be reached through one relay, and those of them behind one address; more are refused. An address may be that
  /// of a whole office. A reservation takes a connection and about 200 bytes.
  public static let p2pReservations = 4_096
  public static let p2pReservationsPerAddress = 256
  /// Circuits that one relay has, and those that one peer is an end of; more are refused. A circuit whose readers have stopped
  /// holds up to 640 KiB: a window and `p2pPipeBytes` each way.
  public static let p2pCircuits = 1_024
  public static let p2pCircuitsPerPeer = 64
  /// Bytes that a relay has waiting for one end of a circuit, beside what that end has not let it read; more wait at the sender.
  public static let p2pPipeBytes = 64 << 10
  /// Addresses that a peer may have tested with one request, and connections that are open for such tests; more are not tried,
  /// or the request is refused.
  public static let p2pTestedAddresses = 8
  public static let p2pTests = 32

  /// Addresses that two peers tell each other to replace a circuit by a connection of their own, and tries.
  public static let p2pPunchAddresses = 8
  public static let p2pPunches = 3
  /// Calls of an address that may fail in a row before further ones have to wait, and seconds of the longest wait: 1, then twice
  /// as long each time.
  public static let p2pFreeFailures = 3
  public static let p2pMaxDialTimeoutSeconds: Int64 = 10
  /// Addresses whose failures are remembered; of further ones nothing is.
  public static let p2pFailedAddresses = 1_000
  /// Bytes of a datagram that peers on the same network find each other by, and addresses that count in it; more are not read.
  public static let p2pLocalBytes = 9_000
  public static let p2pLocalAddresses = 32
  /// Seconds between questions for such peers, once all that were there have answered.
  public static let p2pLocalAskSeconds: Int64 = 120
  /// Bytes of one connection's streams that have come and that nobody here has used, beside what windows have grown by; more: the
  /// connection ends. It is room for the windows of all circuits that a relay lets one peer have.
  public static let p2pUnreadBytes = 16 << 20
  /// Bytes that a connection over TCP passes on in one turn of its loop, each way; the rest waits for the next turn. Sealing as
  /// many takes about half a millisecond, for which other connections wait.
  public static let p2pTurnBytes = 256 << 10
}
