internal import AdminMessages

extension Check {
  /// A link for which data has waited at a lower rate is slow: 40 Mbit/s, at which a job of 32 MiB takes 7 s for each hop.
  private static let slowBytesPerSecond: UInt64 = 5_000_000
  /// A link is lossy from this share of lost segments on, if they are too many to be one short outage.
  private static let lossyShare: Double = 0.003
  private static let leastLostSegments: UInt64 = 20
  /// Over a shorter round trip, TCP repairs such a loss at almost no cost.
  private static let lossyRoundTripNs: Int64 = 10_000_000

  /// Returns a finding for each slow or lossy link that leaves the reporting node.
  ///
  /// Nodes send no test data, so an idle link is not reported, and neither may be one that carries only large calls without a
  /// key.
  static func slowLinks(of report: AdminNodeReport) -> [Finding] {
    report.peers.filter(\.linked).compactMap { peer in
      let follower = report.replication?.followers.first { $0.nodeID == peer.nodeID }
      let rate: UInt64 = max(peer.limitedBytesPerSecond, follower?.limitedBytesPerSecond ?? 0)
      let loss: Double = min(1, Double(peer.lostSegments) / Double(max(1, peer.sentSegments)))
      let isLossy: Bool =
        loss >= lossyShare && peer.lostSegments >= leastLostSegments
        && peer.rttMedianNs >= lossyRoundTripNs
      guard rate < slowBytesPerSecond, rate > 0 || isLossy else { return nil }
      var figures: [String] = []
      if rate > 0 { figures.append("\(tenths(Double(rate) / 125_000)) Mbit/s for a connection") }
      figures.append("\(tenths(100 * loss)) % of packets lost")
      if peer.rttMedianNs > 0 { figures.append("round trip \(peer.rttMedianNs / 1_000_000) ms") }
      let kind: String = rate > 0 ? "slow" : "lossy"
      return Finding(
        check: "links", grade: .warning,
        text: "\(kind) link to \(peer.name) (\(figures.joined(separator: ", ")))",
        advice: advice(isLossy: isLossy, lacksBbr: peer.lacksBbr && loss > 0), node: report.name)
    }
  }

  private static func advice(isLossy: Bool, lacksBbr: Bool) -> String {
    if lacksBbr {
      return "let the node use BBR, which tolerates packet loss: modprobe tcp_bbr, "
        + "add bbr to net.ipv4.tcp_allowed_congestion_control, and restart the node"
    }
    return isLossy
      ? "find the hop that is full or loses packets (mtr), or send less over the link"
      : "add bandwidth or send less over the link, unless the peer is short of CPU"
  }

  private static func tenths(_ value: Double) -> Double { (value * 10).rounded() / 10 }
}
