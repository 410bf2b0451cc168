# The manual's site: `make docs`. docs/contributing/README.md says how to add a page.
site_name: Posthouse
site_description: Durable, encrypted calls and channels for AI agents
site_dir: build/docs
# Links name files, so the pages can be read without a web server.
use_directory_urls: false

theme:
  name: material
  font: false
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default}
    - {media: "(prefers-color-scheme: dark)", scheme: slate}
  features: [navigation.tabs, navigation.sections, navigation.footer, content.code.copy, search.highlight, toc.follow]

extra_css: [site.css]

plugins:
  - search:
      # Also at dots and brackets, so that "submit" finds Agent.submit.
      separator: '[\s\-.,:=()\[\]"/]+'
hooks: [ops/dev/docs_hooks.py]

markdown_extensions:
  - toc:
      permalink: true
      toc_depth: 3
      # The anchors that GitHub makes.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}
  - pymdownx.highlight
  - pymdownx.superfences:
      custom_fences:
        - name: mermaid
          class: mermaid
          format: !!python/name:pymdownx.superfences.fence_code_format

# ops/dev/docs builds with --strict, so each warning fails the build.
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

# source/PATH is a file outside docs/ that some page links to: see ops/dev/docs_hooks.py.
nav:
  - Home: README.md
  - Tutorials:
      - tutorials/first-call.md
      - tutorials/worker-crash.md
      - tutorials/private-channel.md
      - tutorials/failover.md
      - tutorials/regions.md
      - Examples: source/examples/README.md
      - source/examples/trip_planner/README.md
  - Building agents:
      - Overview: agents/README.md
      - Calls:
          - agents/calls.md
          - agents/types.md
          - agents/schemas.md
          - agents/streams.md
          - agents/jobs.md
          - agents/questions.md
          - agents/files.md
          - agents/sessions.md
          - agents/chat.md
          - agents/retries.md
          - agents/scheduling.md
          - agents/overload.md
          - agents/catalogue.md
      - Deploying and testing:
          - agents/workers.md
          - agents/credentials.md
          - agents/renewal.md
          - agents/policy.md
          - agents/networks.md
          - agents/regions.md
          - agents/testing.md
          - agents/debugging.md
      - Channels:
          - agents/channels.md
          - agents/delivery.md
      - Frameworks and assistants:
          - agents/frameworks.md
          - agents/conversations.md
          - agents/assistants.md
          - agents/mcp-servers.md
          - agents/mcp.md
          - agents/gateway.md
          - agents/http-services.md
          - agents/a2a.md
      - Languages:
          - agents/libraries.md
          - agents/backends.md
          - agents/nodejs.md
          - agents/swift.md
          - agents/shell.md
  - Operating:
      - Overview: operating/README.md
      - Going to production:
          - operating/install.md
          - operating/cluster.md
          - operating/service.md
          - operating/tenants.md
          - operating/monitoring.md
          - operating/backup.md
          - operating/recovery-key.md
          - operating/upgrades.md
      - Containers and Kubernetes:
          - operating/containers.md
          - operating/kubernetes.md
          - operating/kubernetes-workers.md
          - operating/kubernetes-backups.md
          - operating/kubernetes-regions.md
          - operating/kubernetes-gitops.md
      - Calls and usage:
          - operating/console.md
          - operating/slow-calls.md
          - operating/failed-jobs.md
          - operating/erasing-calls.md
          - operating/usage.md
          - operating/metrics.md
      - Access and trust:
          - operating/access.md
          - operating/credentials.md
          - operating/peers.md
          - operating/issuers.md
          - operating/tls.md
          - operating/audit.md
      - Network:
          - operating/proxies.md
          - operating/quic.md
          - operating/registry.md
      - Machines:
          - operating/platforms.md
          - operating/sizing.md
          - operating/memory.md
          - operating/many-skills.md
          - Sample configurations: source/ops/config/README.md
      - Regions and replicas:
          - operating/regions.md
          - operating/bindings.md
          - operating/replication.md
          - operating/metadata.md
      - Runbooks:
          - By symptom: operating/runbooks/README.md
          - operating/runbooks/connections.md
          - operating/runbooks/node-not-ready.md
          - operating/runbooks/not-safe.md
          - operating/failures.md
          - operating/runbooks/replicas.md
          - operating/disk.md
          - operating/after-restore.md
          - operating/runbooks/stuck-channels.md
          - operating/runbooks/registry.md
  - Explanation:
      - explanation/choosing.md
      - explanation/limits.md
      - explanation/calls.md
      - explanation/guarantees.md
      - explanation/security.md
      - explanation/replication.md
      - explanation/channels.md
      - benchmarks.md
  - Reference:
      - Libraries:
          - reference/python.md
          - reference/python-channels.md
          - reference/python-blocking.md
          - reference/python-integrations.md
          - reference/nodejs.md
          - reference/c.md
      - Nodes and commands:
          - reference/commands.md
          - reference/api.md
          - reference/gateway.md
          - reference/a2a-binding.md
          - reference/settings.md
          - reference/metrics.md
      - General:
          - reference/variables.md
          - reference/errors.md
          - reference/glossary.md
          - source/CHANGELOG.md
  - Compatibility:
      - Overview: compatibility/README.md
      - Earlier setups:
          - compatibility/older-versions.md
          - compatibility/operating.md
          - compatibility/manual-setups.md
          - compatibility/own-ca.md
          - compatibility/plain-keys.md
      - Skytale and SLIM:
          - compatibility/skytale.md
          - compatibility/skytale-classes.md
          - reference/python-compatibility.md
          - compatibility/slim.md
      - AgentAnycast:
          - compatibility/agentanycast.md
          - compatibility/sidecar.md
          - compatibility/sidecar-access.md
          - compatibility/a2a.md
          - compatibility/libp2p.md
  - Specification:
      - Overview: specification/README.md
      - specification/notation.md
      - specification/credentials.md
      - specification/sign-in.md
      - specification/session.md
      - specification/websocket.md
      - specification/attachments.md
      - specification/callers.md
      - specification/workers.md
      - specification/parked-calls.md
      - specification/lanes.md
      - specification/addresses.md
      - specification/nodes.md
      - specification/queue-keys.md
      - specification/sealing.md
      - specification/sealed-states.md
      - specification/trust.md
      - specification/policy.md
      - specification/errors.md
      - specification/records.md
      - specification/vectors.md
  - Internals:
      - Overview: internals/README.md
      - internals/architecture.md
      - internals/glossary.md
      - Calls:
          - internals/queues.md
          - internals/queue-terms.md
          - internals/queue-rights.md
          - internals/dispatch.md
          - internals/queue-pages.md
          - internals/queue-states.md
          - internals/queue-loading.md
          - internals/sessions.md
          - internals/payloads.md
          - internals/queue-faults.md
          - internals/lanes.md
          - internals/idle-skills.md
          - internals/call-history.md
          - internals/catalogue.md
          - internals/search.md
          - internals/bans.md
      - Agents:
          - internals/agents.md
          - internals/client-core.md
          - internals/module-interface.md
          - internals/module-build.md
          - internals/module-safety.md
          - internals/mls.md
          - internals/members.md
          - internals/credentials.md
          - internals/bridges.md
          - internals/gateway.md
          - internals/mcp.md
      - Node:
          - internals/channel-service.md
          - internals/tenants.md
          - internals/recovery.md
          - internals/backups.md
          - internals/storage.md
          - internals/repair.md
          - internals/takeover.md
          - internals/quic.md
      - Cluster:
          - internals/cluster-host.md
          - internals/bootstrap.md
          - internals/joining.md
          - internals/ring-and-membership.md
          - internals/etcd.md
          - internals/links.md
          - internals/slow-links.md
          - internals/detours.md
          - internals/starvation.md
          - internals/slot-moves.md
          - internals/copies.md
          - internals/slow-replication.md
          - internals/failover.md
          - internals/switchover.md
          - internals/regions.md
          - internals/relocation.md
          - internals/tokens-in-a-cluster.md
          - internals/idle-traffic.md
          - internals/policies.md
      - Other protocols:
          - internals/registry-and-gossip.md
          - internals/slim.md
          - internals/sidecar.md
          - internals/p2p.md
      - Decisions:
          - Overview: decisions/README.md
          - decisions/0001-the-node-is-a-value.md
          - decisions/0002-dependencies.md
          - decisions/0003-archive-format.md
          - decisions/0004-tokens-and-ids.md
          - decisions/0006-what-a-crash-leaves.md
          - decisions/0007-one-log-and-files-of-runs.md
          - decisions/0008-paths-user-and-units.md
          - decisions/0009-regions.md
          - decisions/0010-failover-by-promises.md
          - decisions/0011-the-roster-travels-in-commits.md
          - decisions/0012-outbound-http.md
          - decisions/0014-issuers-and-peers.md
          - decisions/0015-bundled-libraries.md
          - decisions/0016-agents-verify-credentials.md
          - decisions/0017-the-queue-owns-a-skills-record.md
          - decisions/0018-lanes.md
          - decisions/0019-one-election.md
          - decisions/0020-client-core.md
          - decisions/0021-websocket.md
          - decisions/0022-webassembly.md
          - decisions/0023-pages-in-the-log.md
          - decisions/0024-private-slots.md
          - decisions/0025-signed-policy.md
          - decisions/0026-saved-states.md
          - decisions/0027-gateway.md
          - decisions/0028-managed-certificates.md
  - Contributing:
      - Overview: contributing/README.md
      - contributing/building.md
      - contributing/releasing.md
      - Tests and benchmarks:
          - source/Tests/README.md
          - contributing/proofs.md
          - contributing/soak.md
          - contributing/security-tests.md
          - internals/simulator.md
          - contributing/benchmarking.md
