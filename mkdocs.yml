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
  - pymdownx.superfences

# ops/dev/docs builds with --strict, so each warning fails the build.
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

# source/PATH is a file outside docs/ that some page links to: see ops/dev/docs_hooks.py.
nav:
  - Start:
      - README.md
      - concepts.md
      - tutorials/first-call.md
      - tutorials/worker-crash.md
      - tutorials/partner.md
      - tutorials/private-channel.md
      - tutorials/failover.md
      - source/examples/README.md
      - source/examples/trip_planner/README.md
  - Building agents:
      - Calls:
          - agents/calls.md
          - agents/types.md
          - agents/streams.md
          - agents/jobs.md
          - agents/questions.md
          - agents/retries.md
          - agents/scheduling.md
          - agents/overload.md
          - agents/catalogue.md
          - agents/testing.md
          - agents/debugging.md
      - Production:
          - agents/credentials.md
          - agents/workers.md
          - agents/policy.md
          - agents/networks.md
      - Channels:
          - agents/channels.md
      - Frameworks and protocols:
          - agents/frameworks.md
          - agents/conversations.md
          - agents/assistants.md
          - agents/mcp-servers.md
          - agents/a2a.md
          - agents/gateway.md
          - agents/http-services.md
      - Languages:
          - agents/nodejs.md
          - agents/swift.md
          - agents/shell.md
          - agents/platforms.md
  - Operating:
      - Going to production:
          - operating/install.md
          - operating/cluster.md
          - operating/tenants.md
          - operating/monitoring.md
          - operating/backup.md
      - Growing:
          - operating/upgrades.md
          - operating/sizing.md
          - operating/regions.md
          - operating/federation.md
          - source/ops/config/README.md
      - Containers:
          - operating/containers.md
          - operating/kubernetes.md
          - operating/kubernetes-regions.md
      - Network and access:
          - operating/proxies.md
          - operating/tls.md
          - operating/access.md
          - operating/issuers.md
      - Runbooks:
          - operating/runbooks/README.md
          - operating/runbooks/calls.md
          - operating/runbooks/failures.md
          - operating/runbooks/disk.md
          - operating/runbooks/replicas.md
          - operating/runbooks/metadata.md
  - Explanation:
      - explanation/how-it-works.md
      - explanation/guarantees.md
      - explanation/security.md
      - explanation/threats.md
      - explanation/limits.md
      - explanation/choosing.md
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
          - reference/settings.md
          - reference/metrics.md
      - General:
          - reference/variables.md
          - reference/errors.md
          - reference/benchmark-results.md
          - source/CHANGELOG.md
  - Compatibility:
      - compatibility/README.md
      - compatibility/older-versions.md
      - compatibility/manual-setups.md
      - compatibility/skytale.md
      - reference/python-compatibility.md
      - compatibility/slim.md
      - compatibility/agentanycast.md
      - compatibility/sidecar.md
  - Specification:
      - specification/README.md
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
      - specification/a2a-binding.md
      - specification/channel-service.md
      - specification/module-interface.md
      - specification/vectors.md
  - Contributing:
      - contributing/README.md
      - contributing/building.md
      - contributing/releasing.md
      - contributing/proofs.md
      - source/Tests/README.md
      - Internals:
          - internals/architecture.md
          - internals/storage.md
          - internals/cluster.md
          - internals/replication.md
          - internals/regions.md
          - internals/trust.md
          - internals/queues.md
          - internals/dispatch.md
          - internals/catalogue.md
          - internals/channels.md
          - internals/agents.md
          - internals/bridges.md
          - internals/simulator.md
      - Decisions:
          - decisions/README.md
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
