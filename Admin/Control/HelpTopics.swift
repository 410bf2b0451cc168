internal import Settings

/// How the help arranges the commands, by their first words.
enum HelpTopics {
  /// Every first word is in exactly one group. The overview must fit a screen of 80 by 24.
  static let groups = [
    CommandGroup("start", "get started", ["dev", "context", "completion", "version"]),
    CommandGroup("skills", "call skills, inspect calls", ["skill", "queue"]),
    CommandGroup("health", "monitor and diagnose", ["status", "check", "top", "path", "errors"]),
    CommandGroup("tenants", "manage tenants and quotas", ["tenant", "usage"]),
    CommandGroup(
      "access", "give agents access", ["root", "credential", "policy", "key", "issuer"]),
    CommandGroup("security", "secure the nodes", ["admin", "tls", "signing-key"]),
    CommandGroup("data", "inspect and back up data", ["channel", "backup", "audit"]),
    CommandGroup("nodes", "run a cluster", ["node", "cluster", "ring", "metadata", "config"]),
    CommandGroup("peers", "connect to other clusters", ["federation", "registry", "gossip"]),
  ]

  /// One for each first word of the operator's commands that has subcommands.
  static let introductions = [
    "admin": "An admin token lets an operator or a monitor use a node from another machine.",
    "audit": "Each node records the changes that it carries out in its audit log.",
    "backup": "A backup is a copy of one node's database, or of every node's.",
    "channel": "A channel is an ordered log of messages, named org/namespace/service.",
    "cluster": "A cluster is a set of nodes that share and replicate the tenants' data.",
    "config": "A node's settings come from a TOML file, the environment and flags.",
    "context": "A context is a saved name for a node and the way to reach it.",
    "credential": "A credential is one secret line with all that an agent needs to connect.",
    "errors": "Every error has a code, which stays the same between versions.",
    "federation": "Peering: agents of other clusters call exported skills here as guests.",
    "gossip": "Registry federation: relays exchange their registries by gossip.",
    "issuer": "An OIDC issuer's tokens sign agents in without an API key.",
    "key": "An API key signs a tenant's agents in to the relay.",
    "metadata": "The cluster's metadata is its slot map and its list of nodes.",
    "node": "A node is one running posthoused with its data directory.",
    "queue": "A queue stores the calls of one skill, and is named tenant/skill.",
    "registry": "The registry lists the agents that have announced their skills to a relay.",
    "ring": "The ring assigns slots to nodes. To change it: stage, plan, apply.",
    "policy": "A tenant's signed policy says who may call its skills, and who is revoked.",
    "root": "A tenant's root key signs the credentials of its agents.",
    "signing-key": "The signing key signs the tokens (JWTs) that the nodes issue.",
    "tenant": "A tenant is an account with its own keys, channels, skills and quota.",
    "tls": "Nodes authenticate each other with certificates from the cluster's CA.",
  ]
}
