import CatalogueHost
import NodeCore
import Operations

extension NodeHost {
  func registerCatalogueMetrics(_ host: CatalogueHost) {
    typealias Read = @Sendable (CatalogueFacts) -> Int
    let facts = host.facts
    func gauge(_ name: String, _ help: String, _ read: @escaping Read) {
      metrics.gauge("posthouse_catalogue_\(name)", help) { Double(read(facts.value)) }
    }
    func counter(_ name: String, _ help: String, _ read: @escaping Read) {
      metrics.counter("posthouse_catalogue_\(name)_total", help) { Double(read(facts.value)) }
    }
    gauge("skills", "Listed skills of the cluster and its peers") { $0.skills }
    gauge("bytes", "Size of the catalogue, as its limit counts it") { $0.bytes }
    gauge("limit_bytes", "Limit of the catalogue, by the smallest node") { $0.capacityBytes }
    gauge("over_limit_skills", "Skills of this node whose records do not fit") { $0.overBudget }
    gauge("pending_nodes", "Nodes not known to have the same catalogue") { $0.pendingNodes }
    counter("records_issued", "Changes of the catalogue made by this node") { $0.issued }
    counter("gossip_calls", "Calls to other nodes; constant while idle") { $0.gossipCalls }
    counter("gossip_bytes", "Bytes sent to other nodes; constant while idle") { $0.gossipBytes }
    counter("schema_fetches", "Fetches of large schemas from a node or a peer") { $0.schemaFetches }
  }
}
