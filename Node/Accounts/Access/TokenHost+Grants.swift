import DataPlane
import Engine
import NodeCore

extension TokenHost {
  /// Tells the shards that a grant's row was written, or deleted.
  func changeGrant(_ channel: ChannelID, _ tenant: TenantID, granted: Bool) {
    for id in node.regions.value.ids(ofGrantID: channel) {
      let shard = plane.shard(of: id)
      shard.loop.post {
        shard.engine.receiveGrant(id, tenant: tenant, granted: granted, at: shard.loop.now)
        shard.runEffects()
      }
    }
    plane.eachShard { $0.slim.receiveGrant(channel, tenant, granted: granted) }
  }
}
