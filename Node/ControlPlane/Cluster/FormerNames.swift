package import ClusterMessages

// The names by which other targets read `NodeStatus` and `MetadataState`.

extension DirectoryProver {
  package var phase: NodeStatus.Phase { status.phase }
  package var hold: DirectoryHold? { status.hold }
  package var isAside: Bool { status.isAside }
  package var dataDirectory: ClusterDataDirectory { status.dataDirectory }
}

extension Exile {
  package var isOn: Bool { status.isForgotten }
}

extension SyncHost {
  package var hasJoined: Bool { status.hasJoined }
}

extension ClusterHost {
  package var usesEtcd: Bool { metadata.hasMoved }
}
