internal import Base
public import ClusterMessages
internal import Codec
internal import EtcdMessages

// etcd's member calls. Changes are not hedged: the caller lists the members again and repeats the step if needed.
extension EtcdClient {
  /// Lists the members by etcd's ids, as the endpoint that answered last knows them; nil: no answer.
  public func listMembers(_ done: @escaping ([UInt64: ClusterEtcdMember]?) -> Void) {
    ask("Cluster/MemberList", [], hedged: false, for: EtcdMemberListResponse.self) { result in
      guard case .success(let list) = result else { return done(nil) }
      var members: [UInt64: ClusterEtcdMember] = [:]
      for member in list.members { members[member.id] = ClusterEtcdMember(member) }
      done(members)
    }
  }

  public func addLearner(_ member: ClusterEtcdMember, _ done: @escaping (Bool) -> Void) {
    let request = EtcdMemberAddRequest(peerUrls: [member.peerUrl], isLearner: true)
    change("Cluster/MemberAdd", request.encoded(), done)
  }

  /// etcd refuses the promotion until the learner has caught up.
  public func promote(_ id: UInt64, _ done: @escaping (Bool) -> Void) {
    change("Cluster/MemberPromote", EtcdIdRequest(id: id).encoded(), done)
  }

  public func remove(_ id: UInt64, _ done: @escaping (Bool) -> Void) {
    change("Cluster/MemberRemove", EtcdIdRequest(id: id).encoded(), done)
  }

  /// Has the leader, which must be the endpoint, pass its role to this voter.
  public func moveLeader(to id: UInt64, _ done: @escaping (Bool) -> Void) {
    change("Maintenance/MoveLeader", EtcdIdRequest(id: id).encoded(), done)
  }

  /// Asks one endpoint for its role. Learners answer, too.
  public func health(_ done: @escaping (ClusterEtcdReportHealth) -> Void) {
    ask("Maintenance/Status", [], hedged: false, for: EtcdStatusResponse.self) { result in
      guard case .success(let status) = result, status.leader != 0 else {
        return done(.unspecified)
      }
      done(status.leader == status.header?.memberID ? .leads : .follows)
    }
  }

  /// Lists the alarms of all members, like `NOSPACE`, as the endpoint that answered last knows them; nil: no answer. Unlike the
  /// call `Alarm`, `Status` writes nothing to etcd's log.
  public func alarms(_ done: @escaping ([String]?) -> Void) {
    ask("Maintenance/Status", [], hedged: false, for: EtcdStatusResponse.self) { result in
      guard case .success(let status) = result else { return done(nil) }
      let label = "alarm:"
      let words = status.errors.flatMap { $0.split(separator: " ") }.filter { $0.hasPrefix(label) }
      done(Set(words.map { String($0.dropFirst(label.count)) }).sorted())
    }
  }

  private func change(_ method: String, _ request: [UInt8], _ done: @escaping (Bool) -> Void) {
    ask(method, request, hedged: false, for: EtcdHeaderResponse.self) {
      done((try? $0.get()) != nil)
    }
  }
}

extension ClusterEtcdMember {
  private static let scheme = "unix://"

  /// The member's name in etcd.
  public var name: String { String(node, radix: 16) + "-" + String(nonce, radix: 16) }
  /// Socket files in etcd's working directory. etcd wants their names to look like HOST:PORT.
  public var peerSocket: String { name + ":1" }
  public var clientSocket: String { name + ":2" }
  public var peerUrl: String { Self.scheme + peerSocket }
  public var clientUrl: String { Self.scheme + clientSocket }

  /// Reads node and nonce from the peer URL; nil for a member that no node has added.
  init?(_ member: EtcdMember) {
    guard let url = member.peerUrls.first else { return nil }
    let numbers = url.dropFirst(Self.scheme.count).dropLast(2).split(separator: "-")
      .compactMap { UInt64($0, radix: 16) }
    guard numbers.count == 2 else { return nil }
    self.init(node: numbers[0], nonce: numbers[1], votes: !member.isLearner)
  }
}
