#!/usr/bin/env python3
"""Runs the tests of this folder and of python/tests: `--core` for `make test`, `--counts ci` for `make test-all`,
`--counts proof` for `make proof`. Every test is a process of its own with a time limit and a node of its own on loopback.
First come those that measure time or bind fixed ports, one after another; then the others, with `--counts ci` two at a
time (--lanes).
Exit status 0: all passed. Each test, part or pytest case that was skipped gets a line that starts with `*** NOT RUN`.
  --only NAME[,NAME]  --list  --record FILE (each result becomes a row of that page's table as soon as it is there;
other rows stay)  --http3 (the tests of OVER_HTTP3, with nodes whose gRPC address leads over HTTP/3)."""

import argparse
import contextlib
import os
import pathlib
import re
import signal
import subprocess
import sys
import tempfile
import threading
import time

from kit import h3_node
from kit.backend import BACKENDS, use_backend
from kit.bytecode import cache_bytecode
from record import record

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[1]
SKIPPED = 77
# In place of a script: pytest runs this folder.
PYTEST = "python/tests"
# grpcio reads this when it is imported, which many tests do before kit/node.py sets it. With its fork handlers on, a
# program that a test starts dies now and then.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "false")

# name, script and options, time limit in seconds (ci, proof), what it shows.
TESTS = [
    ("health", ["health.py"], (60, 60), "gRPC health and reflection, /livez, /readyz, /metrics"),
    ("environment", ["environment.py"], (60, 60), "arguments under a preloaded library; nodes ignore agents' variables"),
    ("ops", ["ops_files.py"], (180, 180), "configurations, units, alerts, metrics page; check, top, usage"),
    ("console", ["console.py"], (240, 900), "the page in Chromium: sign-in, a node dies and returns, advice, 50 nodes"),
    ("console-skills", ["console_skills.py"], (420, 420), "a skill's page: five causes, hostile texts, 360 px"),
    ("chat-example", ["chat_example.py"], (420, 420), "examples/chat in Chromium: reload, redeployments, a file, an approval"),
    ("console-many", ["console_skills.py", "--skills", "10000"], (900, 900), "the console with 10,000 skills"),
    # It binds the ports of the documents; one of them lies where the kernel takes ports for connections.
    ("readme", ["readme_commands.py"], (300, 300), "a node run by hand; no unmarked command in the README"),
    ("tutorials", ["tutorials.py", "--only", "first-call,worker-crash"], (300, 300), "the first two tutorials, as shown"),
    ("tutorials-later", ["tutorials.py", "--only", "private-channel,failover,regions"], (900, 900), "the other three"),
    ("dev", ["dev_node.py"], (180, 180), "posthouse dev: the README's program, restarts, taken ports, signals"),
    ("dev-early", ["dev_early.py"], (240, 240), "programs without settings start before posthouse dev (root)"),
    ("shell-manual", ["skill_shell.py", "--only", "manual"], (120, 120), "the lines of the page on posthouse skill"),
    ("shell-cluster", ["shell_cluster.py"], (420, 420), "posthouse skill over TLS: a frozen replica and a failover"),
    ("audit-trail", ["audit_trail.py"], (180, 180), "the audit log: values, actors, rotation, verify; erasing calls"),
    ("queue-changes", ["queue_changes.py"], (180, 180), "queue pause, retry and purge: filters, a canary, a restart, rights"),
    ("fleet-lists", ["fleet_operations.py", "--parts", "lists"], (240, 240), "lists, scrapes and the console with many skills"),
    ("fleet-operations", ["fleet_operations.py", "--parts", "quota,changes"], (420, 420), "the skill quota; long purges"),
    ("fleet-versions", ["fleet_operations.py", "--parts", "older"], (3600, 3600), "the skill quota beside nodes of 0.3.0"),
    ("call-causes", ["call_causes.py"], (300, 300), "posthouse queue tells five causes apart, also for a tenant"),
    ("call-causes-cluster", ["call_causes.py", "--nodes", "3"], (420, 420), "a frozen replica, seen from three nodes"),
    ("shell-questions", ["shell_questions.py"], (300, 300), "posthouse skill: answers, the prompt, files, examples/approval"),
    ("shell", ["skill_shell.py"], (300, 300), "posthouse skill: payloads, failing commands, signals, credentials"),
    ("policy-commands", ["policy_commands.py"], (240, 240), "the commands of the page on the policy; a rotation under load"),
    ("credential-commands", ["credential_commands.py"], (180, 180), "the commands of the page on credentials"),
    ("skytale", ["skytale.py"], (300, 300), "skytale-sdk 0.3.0 in both modes, three times, over kill -9"),
    ("python", [PYTEST, "-m", "not slow", "-n", "6"], (600, 600), "the Python SDK: calls, jobs, workers, types, channels"),
    ("python-slow", [PYTEST, "-m", "slow and not alone", "-n", "2"], (1200, 1200), "its bounds, examples, tools; skytale-sdk"),
    ("python-timed", [PYTEST, "-m", "alone"], (480, 480), "Ctrl-C and timeouts end waits in time; 100 agents, 200 channels"),
    ("python-websocket", [PYTEST, "--carrier", "websocket", "-m", "not slow", "-n", "3"], (900, 900), "the SDK over WebSocket"),
    ("python-wasm", [PYTEST, "--backend", "wasm", "-m", "not slow", "-n", "3"], (900, 900), "the SDK on the module"),
    ("windows-python", ["windows_python.py"], (900, 900), "in Wine: files, Ctrl-C, drains by Ctrl-Break, .cmd servers"),
    ("python-wire", [PYTEST, "-k", "test_clients or test_restarts or test_skytale_sdk"], (300, 300), "its cases for --http3"),
    ("agent-directory", ["agent_directory.py"], (300, 300), "one directory on both back ends: kills, locks, damage, full disks"),
    ("large-sequences", ["large_sequences.py"], (240, 240), "sequences above 2^53 in Python, Node.js and the CLI"),
    ("langchain", ["frameworks.py", "--framework", "langchain"], (600, 600), "its agents as skills, and skills as their tools"),
    ("openai-agents", ["frameworks.py", "--framework", "openai_agents"], (600, 600), "the same for the OpenAI Agents SDK"),
    ("pydantic-ai", ["frameworks.py", "--framework", "pydantic_ai"], (600, 600), "the same for Pydantic AI"),
    ("crewai", ["frameworks.py", "--framework", "crewai"], (600, 600), "the same for CrewAI"),
    ("climbing-approval", ["climbing_approval.py"], (600, 600), "an approval across two clusters outlives every process"),
    ("trip-planner", ["trip_planner.py"], (240, 240), "the example application: two clusters, search, a redeployment"),
    ("issuers", ["issuers.py"], (120, 120), "an OIDC issuer's tokens: refusals, rules, rotated keys, expiry and renewal"),
    ("issuer-kubernetes", ["issuer_kubernetes.py"], (600, 600), "a service account of a real kube-apiserver signs in"),
    ("peers", ["peers.py"], (120, 120), "two peer clusters: exports, names, guests' rights, limits and revocations"),
    ("peer-endings", ["peer_endings.py"], (400, 400), "guests' tokens, exports and grants end with their makers, on three nodes"),
    ("peer-catalogue", ["peer_catalogue.py"], (600, 600), "guests find exactly the exports that they can call, over TLS"),
    ("policy-peers", ["policy_peers.py"], (600, 600), "admitting and revoking between peers under load; operators' bans"),
    ("peer-versions", ["peer_catalogue.py", "--old", "build"], (3600, 3600), "exports to and from a peer of 0.2.0"),
    ("peer-clusters", ["peer_clusters.py"], (600, 600), "three clusters in one channel, with failover and partitions (root)"),
    ("skill-storm", ["skill_storm.py"], (240, 1200), "calls while workers, callers and nodes are killed: one result each"),
    ("queue-disk", ["queue_disk.py"], (240, 240), "a full disk refuses new calls only, and their space comes back (root)"),
    ("memory-budget", ["memory_budget.py"], (300, 300), "a tenant's large payloads under 128 MiB, beside another tenant"),
    ("metrics-checks", ["metrics_checks.py"], (600, 600), "problems of skills and channels in check and in /metrics"),
    ("metrics-skills", ["metrics_skills.py"], (900, 900), "10,000 skills: /metrics under 2 MiB, labels for the busy ones"),
    ("alert-rules", ["alert_rules.py"], (300, 300), "promtool on the alerts, the chart's copy and the dashboard"),
    ("queue-rights", ["queue_rights.py"], (420, 420), "queues enforce a policy: callers, rates, revoked workers and callers"),
    ("queue-restart", ["queue_restart.py"], (240, 240), "a restart under 1,000 skills of one key, and with a backlog"),
    ("queue-paging", ["queue_paging.py"], (900, 900), "jobs on the disk keep their order and options, over kills and failovers"),
    ("paging-versions", ["queue_paging.py", "--parts", "versions"], (3600, 3600), "jobs of 0.3.0: upgrade, rollback, upgrade"),
    ("queue-questions", ["queue_questions.py"], (900, 900), "10,000 parked calls leave one slot free, and survive kill -9"),
    ("question-versions", ["queue_questions.py", "--parts", "versions"], (3600, 3600), "saved states meet version 0.3.0"),
    ("queue-backlog", ["queue_backlog.py"], (3600, 3600), "a backlog within a memory limit: restart, work, purge, failover"),
    ("backlog-versions", ["queue_backlog.py", "--parts", "upgrade", "--jobs", "200000", "--limit-mib", "128"], (3600, 3600),
     "a backlog of 0.3.0 opens within 128 MiB, and survives a rollback"),
    ("skill-crowd", ["skill_crowd.py"], (1800, 1800), "abandoned and idle skills are found and called, also after kill -9"),
    ("session-limits", ["session_limits.py"], (240, 240), "65,536 attachments of one session; a key's budget; a dead owner"),
    ("slow-link", ["slow_link.py"], (240, 240), "at 1 Mbit/s, a large payload holds up neither small calls nor renewals"),
    ("queue-failover", ["queue_failover.py"], (600, 600), "calls follow a failover or a detour as channels do (root)"),
    ("skill-lanes", ["skill_lanes.py"], (400, 400), "calls stay in their region; queue commands and bindings cover lanes"),
    ("skill-sick", ["skill_sick.py"], (420, 1500), "replicas freeze, crash and are redeployed: harmless calls get results"),
    ("skill-lane-workers", ["skill_lane_workers.py"], (480, 480), "replicas share their slots among three regions"),
    ("idle-skills", ["idle_skills.py"], (900, 900), "5,000 idle skills cost no more traffic than one, and no ticks"),
    ("unloaded-skills", ["unloaded_skills.py"], (600, 600), "unused skills leave memory, expire, and count against a quota"),
    ("skill-rollout", ["skill_rollout.py"], (480, 480), "rights and records follow a deployment, a failover and a rollback"),
    ("agents-manual", ["agents_manual.py"], (300, 300), "the walkthrough and the opening examples of docs/agents"),
    ("catalogue-storm", ["catalogue_storm.py"], (600, 1500), "skills, rights and exports change: found equals callable"),
    ("skill-fairness", ["skill_fairness.py"], (480, 1800), "a flood starves no other tenant; groups keep order in a failover"),
    # Its first run builds version 0.2.0.
    ("catalogue-nodes", ["catalogue_nodes.py"], (3600, 3600), "the catalogue through restarts, a failover and a rollback"),
    ("skill-versions", ["skill_versions.py"], (3600, 3600), "agents of 0.2.0 with new ones, through a rolling upgrade"),
    ("skill-dispatch", ["skill_dispatch.py"], (1200, 1200), "workers that differ, a canary, overload and a rate limit"),
    ("dispatch-versions", ["dispatch_versions.py"], (3600, 3600), "agents of 0.3.0 and failed jobs: upgrade and rollback"),
    ("lane-loss", ["skill_lane_loss.py"], (600, 600), "a lane's node freezes or dies in mid-call: no overlap, one result"),
    ("lane-drain", ["lane_drain.py"], (900, 900), "a lone node restarts, fills its disk or retires: no call fails (root)"),
    ("lane-drain-pairs", ["lane_drain.py", "--layout", "2+2+1", "--parts", "restart,disk"], (900, 900), "two such nodes"),
    ("lane-versions", ["skill_lane_loss.py", "--only", "versions"], (3600, 3600), "agents of 0.2.0 in a cluster with lanes"),
    ("skill-libraries", ["skill_libraries.py"], (240, 240), "mcp, a2a-sdk and agentanycast over skills; an assistant's tools"),
    ("a2a-skills", ["a2a_skills.py"], (300, 300), "a2a-sdk over two replicas: tasks, losses, slots, errors, cards, 0.2.0"),
    ("a2a-tck", ["a2a_tck.py"], (900, 900), "the official A2A TCK, directly and through two replicas"),
    ("mcp-bridge", ["mcp_bridge.py"], (420, 420), "an MCP server as a skill: lifespan, replicas, slots, losses, callers"),
    ("mcp-bridge-1", ["mcp_bridge.py", "--sdk", "mcp-1"], (300, 300), "the same with version 1 of the MCP SDK"),
    ("bridge-versions", ["bridge_versions.py"], (3600, 3600), "MCP and A2A with a client, a worker or a relay of 0.3.0"),
    ("mcp-cluster", ["mcp_cluster.py"], (600, 600), "MCP clients of three tenants go on as replicas freeze and die, over TLS"),
    ("mcp-conformance", ["mcp_conformance.py"], (600, 600), "the official MCP suite, directly and through two replicas (npm)"),
    ("member-versions", ["member_versions.py"], (3600, 3600), "an admin of 0.2.0 among members with credentials"),
    ("trust", ["trust.py"], (180, 180), "members' tenants, roles and keys; guests' grants; used keys leave the directory"),
    ("discovery", ["discovery.py"], (180, 180), "discover over TLS and across tenants; a relay cannot forge a record"),
    ("lying-relay", ["lying_relay.py"], (180, 180), "a relay that swaps key packages and Welcomes is refused, or shows"),
    ("lying-calls", ["lying_relay.py", "--part", "calls"], (240, 240), "no forged key, secret, caller or error, and no replay"),
    ("lying-calls-wasm", ["lying_relay.py", "--part", "calls", "--backend", "wasm"], (300, 300), "the same on the module"),
    ("lying-policies", ["lying_relay.py", "--part", "policies"], (240, 240), "no forged, older or withheld policy counts"),
    ("lying-policies-wasm", ["lying_relay.py", "--part", "policies", "--backend", "wasm"], (300, 300), "the same on the module"),
    ("spec-client", ["spec_client.py"], (120, 120), "a client written from the specification calls and serves the SDK"),
    ("credential-life", ["credential_life.py"], (240, 240), "moving to credentials, rotation, other tenants, withdrawal"),
    ("credential-renewal", ["credential_renewal.py"], (900, 900), "credentials of two minutes are renewed under load, over TLS"),
    ("policy-released", ["policy_released.py"], (3600, 3600), "credentials and agents of 0.3.0, with and without a policy"),
    ("credential-containers", ["credential_containers.py"], (420, 900), "read-only replicas: each key runs once (root)"),
    ("agent-failover", ["agent_failover.py"], (180, 180), "agents with three nodes' addresses: one killed, one stopped"),
    ("silent-region", ["silent_region.py", "--silent", "eu"], (400, 400), "new agents list a frozen region first, over TLS"),
    ("silent-region-timed", ["silent_region.py", "--most-delay", "1"], (900, 900), "each such region costs them 1 s at most"),
    ("agent-nearest", ["agent_nearest.py"], (180, 900), "agents find the nearest of three regions, fail over, return"),
    ("region-calls", ["region_calls.py"], (900, 900), "nine nodes in three regions: round trips and spill-over (root)"),
    ("slow-replicas", ["slow_replicas.py"], (400, 400), "small writes pass large ones to slow followers (root)"),
    ("region-link-shares", ["region_link_shares.py"], (400, 400), "tenants share a slow link between nodes (root)"),
    ("region-election", ["region_election.py"], (600, 600), "etcd elects a leader on busy nodes, and after a heal (root)"),
    ("region-outages", ["region_outages.py"], (1500, 1500), "each region is cut off, and one is killed (root)"),
    ("starved-cluster", ["starved_cluster.py"], (900, 900), "a region joins nodes with 7 % of a core each (root)"),
    ("region-slow-links", ["region_slow_links.py", "--mib", "6"], (1500, 1500), "large jobs on lossy links: no failover (root)"),
    ("region-slow-timed", ["region_slow_links.py", "--timed", "1"], (4200, 4200), "32 MiB; small jobs take 3 s at most (root)"),
    ("region-slow-bbr", ["region_slow_links.py", "--timed", "1", "--congestion", "bbr"], (4200, 4200), "that with BBR (root)"),
    ("region-restart", ["region_restart.py"], (900, 900), "a rolling restart of 1+1+1 interrupts no call (root)"),
    ("region-restart-221", ["region_restart.py", "--layout", "2+2+1"], (1200, 1200), "nor does one of 2+2+1 (root)"),
    ("region-restart-31", ["region_restart.py", "--layout", "3+1"], (1200, 1200), "nor does one of 3+1 (root)"),
    ("region-policy", ["region_policy.py"], (600, 600), "a revocation while a region is cut off (root)"),
    ("region-sessions", ["region_sessions.py"], (600, 600), "addressed and control calls through lanes (root)"),
    ("region-cut-jobs", ["region_cut_jobs.py"], (900, 900), "jobs outlast the failover of their queue's region (root)"),
    ("region-cut-late", ["region_cut_jobs.py", "--failover-after", "10s"], (900, 900), "and a later failover too (root)"),
    ("starved-crowd", ["skill_crowd.py", "--parts", "served", "--share", "0.25"], (600, 600), "a slow node relists its skills"),
    ("region-upgrade", ["region_upgrade.py"], (3600, 3600), "three regions are upgraded from 0.2.0 under load (root)"),
    ("agent-bypass", ["agent_bypass.py"], (600, 600), "agents pass a region without a quorum, and return (root)"),
    ("agent-bypass-pairs", ["agent_bypass.py", "--layout", "2+2+1", "--parts", "cut", "--tls", "yes"], (600, 600), "over TLS"),
    ("agent-regions", ["agent_regions.py"], (360, 360), "agents stay near, and take sign-in and the registry along (root)"),
    ("agent-quic", ["agent_quic.py"], (180, 600), "agents on QUIC: UDP blocked, UDP cut, a change of address"),
    ("networks", ["networks.py"], (240, 240), "names with many addresses, proxies, CA stores, a changed IP address (root)"),
    ("sdk-credentials", ["sdk_credentials.py"], (240, 240), "Python and C with a credential: no disk, CA, expiry, paths"),
    ("agent-tls", ["agent_tls.py"], (180, 180), "an agent that refuses its relay's certificate says so at once"),
    ("agent-loss", ["agent_loss.py"], (600, 600), "agents' delays at 40 ms and 2 % loss, over QUIC and over HTTP/2"),
    ("outside", ["install_outside.py"], (900, 5400), "wheel, git URLs, a Swift package, every example: elsewhere"),
    ("nodejs", ["node_package.py", "--parts", "bundled,python,header"], (180, 180), "Node.js, Python and C call each other"),
    ("nodejs-suite", ["node_package.py", "--parts", "suite,websocket,issuer"], (900, 900), "Tests/nodejs, over both carriers"),
    ("nodejs-wasm", ["node_package.py", "--parts", "suite,issuer", "--backend", "wasm"], (900, 900),
     "Tests/nodejs on the module"),
    ("nodejs-many", ["node_package.py", "--parts", "suite", "--files", "reach.mjs", "--skills", "5000"], (480, 480),
     "one agent in Node.js serves 5,000 skills"),
    ("nodejs-tarball", ["node_package.py"], (900, 900), "the Node.js package from its tarball: its suite, examples, jemalloc"),
    ("debian13", ["debian13.py"], (5400, 5400), "a build in a bare Debian 13: the demo, QUIC, the packages (root)"),
    ("arm64", ["arm64.py"], (5400, 5400), "a cross build for arm64 answers calls under qemu (root)"),
    ("packages", ["packages.py"], (180, 1800), "make install, the Debian package; the service in a bare Debian"),
    ("release-roots", ["release_roots.py"], (1800, 1800), "a call through each package: Debian 12, 13, glibc 2.34 (root)"),
    ("wheel-choice", ["wheel_choice.py"], (1800, 1800), "pip and uv choose the right wheel and dependencies for each platform"),
    ("platforms", ["platforms.py"], (3600, 3600), "Windows, arm64, Deno and Bun call and serve through a failover; MCP"),
    ("release-upgrade", ["release_upgrade.py"], (3600, 3600), "0.3.0 on etcd 3.4 to the tarball and back, under load"),
    ("etcd-versions", ["etcd_versions.py"], (300, 300), "a new cluster runs the bundled etcd; check names a mismatch"),
    ("completions", ["completions.py"], (120, 120), "Tab in bash, zsh and fish: commands, nodes, tenants, channels"),
    ("mls-peers", ["mls_peers.py"], (60, 60), "our MLS in groups with mls-rs, OpenMLS and mlspp"),
    ("mls-talk", ["mls_talk.py"], (120, 120), "1,000 messages each way with skytale-sdk 0.3.0 and mls-rs in one channel"),
    ("document", ["skytale_document.py"], (120, 120), "the Skytale page's quickstart on posthouse: TLS, restarts, a dead node"),
    ("mls-steps", ["mls_steps.py"], (240, 3600), "an agent that ends at any step comes back, and uses no key twice"),
    ("mls-race", ["mls_race.py"], (240, 7200), "agents commit all at once over three nodes, also while nodes are killed"),
    ("p2p-relay", ["p2p_relay.py"], (240, 240), "circuits through relays: ours, go-libp2p's and py-libp2p's, in all roles"),
    ("p2p-nat", ["p2p_nat.py"], (60, 60), "agents behind NATs find each other, and a direct way"),
    ("p2p-peers", ["p2p_peers.py"], (180, 180), "our libp2p with go-libp2p and py-libp2p: identify, ping, streams, hash table"),
    ("p2p-webtransport", ["p2p_webtransport.py"], (180, 180), "WebTransport with kubo and Chromium; certificates rotate"),
    ("p2p-hostile", ["p2p_hostile.py"], (120, 120), "garbage, stalls and 10,000 streams: others' pings, and memory"),
    ("task-storm", ["task_storm.py"], (120, 3600), "tasks over relays while daemons and relays are killed: each ends once"),
    ("task-ends", ["task_ends.py"], (240, 240), "tasks end when programs exit, daemons restart and handlers raise"),
    ("task-artifact", ["task_artifact.py"], (60, 300), "1 GiB from agent to agent, and both daemons stay small"),
    ("sidecar", ["sidecar.py"], (60, 60), "agentanycast 0.7.3 over agentanycastd: tasks, skills, streams, commands"),
    ("anycast-examples", ["anycast_examples.py"], (300, 600),
     "agentanycast's commands and adapters at three relays; three kinds of agents with one skill"),
    ("assistant-tools", ["assistant_tools.py"], (900, 900), "posthouse-mcp: skills as tools, handles, MCP tasks, HTTP"),
    ("tool-conversations", ["tool_conversations.py"], (900, 900), "elicitation, sessions and files in both MCP commands"),
    ("assistant-peer", ["assistant_peer.py"], (1500, 1500), "an assistant searches a peer's 2,000 skills; a long call"),
    ("assistant-nodes", ["assistant_peer.py", "--nodes", "3", "--skills", "100"], (900, 900), "the same on three nodes"),
    ("mcp-worker", ["mcp_worker.py"], (400, 400), "mcp-server-git as skills; a server that exits, hangs or changes"),
    ("mcp-anp", ["mcp_anp.py"], (90, 90), "MCP and ANP clients at agentanycastd; an MCP server's tools as skills"),
    ("a2a-access", ["a2a_access.py"], (120, 120), "TLS and tokens on the A2A and MCP ports; callers stay apart"),
    ("sidecar-metrics", ["sidecar_metrics.py"], (60, 60), "the sidecar's metrics count what two daemons do"),
    ("a2a", ["a2a_calls.py"], (60, 60), "a2a-sdk 1.4.1 on all bindings, 1.0 and 0.3; agents asked by URL"),
    ("a2a-outbound", ["a2a_outbound.py"], (90, 90), "agents by URL: outages, redirects, credentials, private addresses, gRPC"),
    ("token-api", ["token_api.py"], (300, 1200), "schemathesis over /openapi.yaml, pyjwt, forged tokens"),
    ("catalogue-api", ["catalogue_api.py"], (180, 180), "each credential finds what it may call: gRPC, HTTP, a cut-off node"),
    ("catalogue-memory", ["catalogue_memory.py"], (300, 300), "one tenant's records and schemas do not fill a small node"),
    ("catalogue-metatool", ["catalogue_metatool.py"], (600, 600), "search finds the tools for MetaTool's requests"),
    ("api-bounds", ["openapi_bounds.py"], (60, 60), "every bound of /openapi.yaml, and the value next to it"),
    ("agents-directory", ["agents_directory.py"], (180, 600),
     "skytale-sdk 0.5.2 registers agents; key packages are given out once, at three nodes, over kill -9"),
    ("authz", ["authz_matrix.py"], (180, 300), "every endpoint and message type by whom it may be used"),
    ("authz-bound", ["authz_bound.py"], (240, 240), "keys for one agent on every wire, at three nodes"),
    ("registry-tenants", ["registry_tenants.py"], (180, 180), "owned and private registrations, at three nodes"),
    ("admin-tokens", ["admin_tokens.py"], (240, 240), "admin tokens: life, read-only access, revocation, the audit log"),
    ("call-usage", ["call_usage.py"], (420, 420), "partners pay for their calls; usage by skill and caller; the access log"),
    ("tenant-limits", ["tenant_limits.py"], (240, 240), "a tenant over its quota is throttled; the registry's bound in bytes"),
    ("tenant-storage", ["tenant_storage.py"], (400, 400), "limits of stored bytes and calls, and retention, at three nodes"),
    ("tenant-flood", ["tenant_flood.py"], (240, 240), "a tenant floods a 450 MB volume for a minute; another sees no error"),
    ("tenant-delete", ["tenant_delete.py"], (900, 900), "a deleted tenant is erased, also over a crash, and never a later one"),
    ("grpc-interop", ["grpc_interop.py"], (240, 600), "standard gRPC interop cases from grpcio"),
    ("grpc-http3", ["grpc_http3.py"], (900, 900), "the same cases over HTTP/3, with aioquic as the peer"),
    ("http3", ["http3.py"], (240, 900), "HTTP/3 with aioquic, pyqwest, ngtcp2, Chromium; migration, Retry, takeover"),
    ("killloop", ["killloop.py"], (300, 3600), "kill -9 in the middle of bursts"),
    ("powercut", ["powercut.py"], (240, 3600), "simulated power cut: nothing synced is lost"),
    ("bitflips", ["bitflips.py"], (300, 7200), "flipped bits are never served"),
    ("repair", ["repair.py"], (400, 3600), "flipped bits on one node of three are repaired from copies"),
    ("damage", ["damage.py"], (180, 900), "damaged accounts are named, never forgotten"),
    ("fsyncgate", ["fsyncgate.py"], (120, 120), "a failed sync ends the node, is never retried"),
    ("slow-subscriber", ["slow_subscriber.py"], (180, 300), "a stalled subscriber gets everything"),
    ("join-million", ["join_million.py"], (180, 1200), "first live message within 5 s of a subscribe"),
    ("markers", ["markers.py"], (180, 180), "no secret and no plaintext anywhere"),
    ("badclients", ["badclients.py"], (240, 400), "hostile and broken clients"),
    ("file-limit", ["file_limit.py"], (180, 180), "more clients than open files: the surplus is refused, the node goes on"),
    ("hung-write", ["hung_write.py"], (120, 120), "an unsynced write hangs: the node says so, and serves reads"),
    ("fulldisk", ["fulldisk.py"], (120, 120), "full disk: refuse, read on, recover"),
    ("room-back", ["room_back.py"], (60, 60), "no room, no quota: refuse, read on, write on in the same process"),
    ("saved-files", ["saved_files.py"], (60, 60), "full disks lose no key; certificates as people have them, renewed"),
    ("drain", ["drain.py"], (60, 60), "SIGTERM drains and exits 0"),
    ("takeover", ["takeover.py"], (120, 180), "node after node on the same sockets: nothing refused or lost"),
    ("slim", ["slim.py"], (240, 400), "slim-bindings 1.4.1 and 3.3.8, all scenarios, beside a Skytale pair"),
    ("slim-auth", ["slim_auth.py"], (180, 300), "SLIM with JWT and TLS; a second tenant gets nothing"),
    ("doors", ["doors.py"], (60, 60), "credentials with any blanks; what is too large hears code and limit on every wire"),
    ("proxy_path", ["proxy_path.py"], (150, 400), "posthouse path names the faults of real proxies, and its remedies mend them"),
    ("edge", ["edge.py"], (300, 500), "Agent with one URL: at the edge listener, and behind the manual's proxies"),
    ("websocket-wire", ["websocket_wire.py"], (120, 120), "the websockets library at four listeners: frames, tokens, a drain"),
    ("websocket-nginx", ["websocket_nginx.py"], (600, 600), "Agent behind a plain proxy_pass: TLS, a path prefix, reloads"),
    ("wrong-address", ["wrong_address.py"], (120, 120), "a wrong scheme or port is reported in seconds"),
    ("module-primitives", ["module_primitives.py"], (900, 900), "the module's cryptography: vectors, OpenSSL, wiping, traps"),
    ("module-networks", ["module_networks.py"], (400, 400), "CA files, forward proxies and wrong ports on both back ends"),
    ("module-old-node", ["module_networks.py", "--old", "build"], (3600, 3600), "the module says that 0.3.0 has no WebSocket"),
    ("agent-tls-wasm", ["agent_tls.py", "--backend", "wasm", "--only", "replaced"], (180, 180), "a replaced certificate"),
    ("nginx-wasm", ["websocket_nginx.py", "--backend", "wasm", "--only", "edge_tls_prefix"], (240, 240), "the module at nginx"),
    ("slow-link-wasm", ["slow_link.py", "--backend", "wasm"], (240, 240), "the module at 1 Mbit/s"),
    ("silent-region-wasm", ["silent_region.py", "--backend", "wasm", "--silent", "eu"], (400, 400), "it passes a frozen region"),
    ("peers-wasm", ["peer_catalogue.py", "--backend", "wasm", "--only", "verification,suspension"], (300, 300), "it is a guest"),
    ("proxies", ["proxies.py"], (90, 300), "HAProxy and nginx as the manual sets them up: every client gets through"),
    ("slim-tail", ["slim_tail.py"], (120, 120), "channel tail, ls and show of SLIM groups of both families"),
    ("slim-absent", ["slim_absent.py"], (120, 120), "a SLIM member away for 5 s gets what it missed"),
    ("slim-slow", ["slim_slow.py"], (600, 600), "a stalled SLIM subscriber slows nobody"),
    ("slim-attack", ["slim_attack.py"], (120, 400), "hostile SLIM streams: nothing lost, doubled or leaked"),
    ("slim-windows", ["slim_windows.py"], (180, 900), "hostile SLIM streams that share a connection; windows, grants"),
    ("slim-drain", ["slim_drain.py", "--only", "drain"], (180, 400), "SLIM apps outlive a drain every 4 s"),
    ("slim-kill", ["slim_drain.py", "--only", "kill"], (180, 400), "SLIM apps outlive kill -9 when a node is in line"),
    ("registry", ["registry.py"], (180, 600), "agentanycast 0.7.3's stubs: registry, federation, faults"),
    ("registry-api", ["relay_api.py"], (60, 60), "the registry over HTTP: pages of agents, skills, figures"),
    ("cluster", ["test_cluster.py"], (300, 300), "three nodes: one map, kill and start of each, joins, refusals"),
    ("cluster-cut", ["cluster_cut.py"], (180, 180), "check tells of two nodes that only a third reaches (root)"),
    ("etcd", ["etcd.py"], (240, 1200), "the nodes' own etcd: nodes killed, members stopped, and agents see no error"),
    ("etcd-members", ["etcd_members.py"], (1200, 1200), "members over takeover, lost disks, backups, a lost majority"),
    ("etcd-moves", ["etcd_moves.py"], (900, 900), "the metadata moves: by command, over kill -9, to an etcd with TLS"),
    ("region-loss", ["region_loss.py"], (300, 600), "etcd's votes span regions; streams open without a far owner"),
    ("etcd-external", ["etcd_external.py"], (180, 180), "an external etcd with a learner, and out of space"),
    ("etcd-leader", ["etcd_leader.py"], (240, 900), "the ring changes when etcd's leader is killed, paused, cut (root)"),
    ("restored", ["restored.py"], (60, 60), "backups put back, alone and in a cluster: new numbers, no key comes back"),
    ("restored-bridges", ["restored_bridges.py"], (240, 240), "the bridges of MCP and A2A mark what a restore repeats"),
    ("restored-calls", ["restored_calls.py"], (600, 600), "what a restore does to calls, jobs, dead letters and lanes"),
    ("revocations", ["revocations.py"], (900, 900), "nothing revoked returns without a warning, whatever is lost"),
    ("relay-certificates", ["relay_certificates.py"], (600, 600), "the relay checks certificates, and shows their expiry"),
    ("policy-storage", ["policy_storage.py"], (900, 900), "policies reach all nodes, and outlast failovers and restores"),
    ("publish-retry", ["publish_retry.py"], (90, 90), "the retry of a refused publish is not overtaken"),
    ("recovery", ["recovery.py"], (900, 900), "a crash, a power cut, a snapshot and a restore while a follower is down"),
    ("cluster-restore", ["cluster_restore.py"], (900, 900), "restores end in sync; newer replicas win, or await a decision"),
    ("directories", ["directories.py"], (180, 180), "nodes on empty, old, copied and other nodes' directories"),
    ("second-bootstrap", ["second_bootstrap.py"], (400, 400), "a node that bootstraps by mistake brings nothing along"),
    ("scheduled", ["scheduled.py"], (120, 120), "probes, public addresses, changed certificates, fsGroup, cgroup limits"),
    ("helm-chart", ["helm_chart.py"], (1200, 1200), "the Helm chart: a load balancer, certificates, evictions (root)"),
    ("helm-values", ["helm_values.py"], (900, 900), "the chart's objects are valid, and wrong values are refused (root)"),
    ("helm-backups", ["helm_backups.py"], (1500, 1500), "from the released chart to backups, kills and a restore (root)"),
    ("helm-worker", ["helm_worker.py"], (900, 900), "the manual's worker Deployment: credential, probes, drain (root)"),
    ("helm-regions", ["helm_regions.py"], (1800, 1800), "three releases form one cluster, and scale separately (root)"),
    ("helm-starts", ["helm_starts.py"], (2400, 2400), "20 cold starts, empty volumes, new addresses: one cluster (root)"),
    ("helm-changes", ["helm_changes.py"], (2400, 2400), "a rolling upgrade and 3 to 5 to 3 pods lose nothing (root)"),
    ("helm-package", ["helm_package.py"], (3000, 3000), "the packaged chart: as a subchart, and in Argo CD's order (root)"),
    ("helm-podman", ["helm_podman.py"], (3000, 3000), "three pods of the chart under podman survive the loss of one (root)"),
    ("compose", ["compose.py"], (2400, 2400), "the Compose file under podman: calls survive the loss of a node (root)"),
    ("image", ["image.py"], (2400, 2400), "the image under podman: dev, one port, TLS, any user, a restore (root)"),
    ("check-outages", ["check_outages.py"], (600, 600), "check and its remedies: no quorum, a node down, a restore"),
    ("manual-cluster", ["manual_cluster.py"], (180, 180), "the manual's commands for lost disks, machines, addresses"),
    ("successors", ["successors.py"], (600, 600), "forget and replace report a loss only where one is possible"),
    ("cluster-version", ["successors.py", "--old", "build"], (3600, 3600), "it follows upgrades and rollbacks"),
    ("copies", ["copies.py"], (180, 600), "lost disks: nodes go on from copies on others"),
    ("majority", ["majority.py"], (240, 3600), "answers by a majority: an owner's disk is lost under load, and no message"),
    ("region-traffic", ["region_traffic.py"], (300, 600), "idle regions send little, and still hear of changes"),
    ("region-layout", ["region_layout.py"], (400, 600), "three regions get pools; a lost one is named and forgotten"),
    ("recovery-versions", ["recovery.py", "--old", "build"], (3600, 3600), "a restore that 0.2.0 left undecided"),
    ("region-versions", ["region_layout.py", "--old", "build"], (3600, 3600), "regions of 0.2.0: upgrade and plan"),
    ("pool-migration", ["pool_migration.py"], (3600, 3600), "names leave the pools of 0.3.0, and survive a region"),
    ("regions", ["regions.py"], (240, 600), "a bound tenant's messages and keys are on its region's disks alone"),
    ("failover", ["failover.py"], (400, 25200), "an owner killed, paused, cut off, its disk deleted: others serve (root)"),
    ("cluster-power", ["cluster_powercut.py"], (400, 3600), "all nodes lose power, and one its disk: nothing synced is lost"),
    ("upgrade", ["upgrade.py"], (1800, 1800), "a cluster of the released version is upgraded under load, and has copies"),
    ("cluster-moves", ["cluster_moves.py"], (420, 1500), "slots move under load, nodes are killed meanwhile"),
    ("move-stall", ["move_stall.py"], (600, 1500), "a drain, a join and a return keep no publisher waiting 200 ms"),
    ("switchover", ["switchover.py"], (900, 900), "SIGTERM and a full disk hand slots to followers, and they return"),
    ("stop-stall", ["stop_stall.py"], (600, 1800), "a restart by SIGTERM stalls publishers a fifth as long as kill -9"),
    ("cluster-token", ["cluster_token.py"], (180, 180), "tenants, keys, JWTs, invites and their ends on three nodes"),
    ("federation", ["federation.py"], (400, 1500), "two federated clusters: kills, partitions, clocks, a cluster gone"),
    ("cluster-agents", ["cluster_agents.py"], (400, 900), "Skytale and SLIM agents whose ends and owner are on three nodes"),
    ("cluster-rolling", ["cluster_rolling.py"], (300, 1500), "nodes restarted in turn under agents and ChannelService load"),
    ("slim-versions", ["slim_versions.py"], (600, 600), "slim-bindings 1.0.1 to 3.3.1"),
]

# The tests of `make test`: calls in both SDKs and on three nodes, the main promises about lost data, then what shows the
# most in the least time. They need only `ops/dev/setup test`.
CORE = {"python", "nodejs", "nodejs-suite", "skill-rollout", "queue-failover", "skill-lanes", "lying-calls",
        "issuers", "peers", "trip-planner", "trust", "lying-relay", "dev", "shell-manual", "tutorials",
        "python-websocket", "python-wasm", "agent-directory", "nodejs-wasm", "silent-region",
        "killloop", "powercut", "fsyncgate", "fulldisk", "queue-changes", "spec-client",
        "queue-paging", "queue-backlog", "skill-crowd", "policy-commands", "audit-trail",
        "drain", "majority", "restored", "mls-steps", "scheduled", "agent-tls", "websocket-wire",
        "readme", "health", "ops", "environment", "authz", "api-bounds", "doors", "saved-files", "registry-api"}

# With --core, these tests run in a short form.
CORE_OPTIONS = {"skill-rollout": ["--parts", "rights"],
                "agent-directory": ["--hosts", "python"],
                "python-websocket": ["-m", "quick", "-n", "0"],
                "python-wasm": ["-m", "quick and not channels and not registry", "-n", "0"],
                "nodejs-wasm": ["--parts", "suite", "--files", "backends.mjs,module.mjs,calls.mjs"],
                "nodejs-suite": ["--websocket-files", "calls.mjs"],
                "queue-paging": ["--parts", "restart", "--jobs", "2000"],
                "queue-backlog": ["--parts", "purge", "--jobs", "60000", "--limit-mib", "128"],
                "skill-crowd": ["--parts", "abandoned", "--abandoned", "2000"],
                "queue-failover": ["--faults", "kill"],
                "skill-lanes": ["--parts", "streams,locality,commands"]}

# Only with --counts proof, or when --only names them.
PROOF = {"a2a-tck", "arm64", "python-wire",
         "region-slow-timed", "region-slow-bbr", "region-restart-221", "region-restart-31",
         "slim-versions", "cluster-cut", "p2p-peers", "p2p-relay", "upgrade", "etcd-members", "etcd-moves",
         "etcd-leader", "agent-loss", "grpc-http3", "debian13", "cluster-power", "join-million", "p2p-hostile", "slim-slow",
         "slim-windows", "cluster-moves", "move-stall", "stop-stall"}

# They measure rates or delays, or bind the ports of the documents, or are about the milliseconds in which an app has no
# connection (what 3.3.8 publishes then is lost in the app): nothing runs beside them.
ALONE = {"starved-cluster", "starved-crowd", "idle-skills", "lane-drain", "lane-drain-pairs",
         "region-policy",
         "region-slow-links", "region-slow-timed", "region-slow-bbr", "region-cut-jobs", "region-cut-late",
         "region-link-shares", "slow-replicas", "region-election",
         "agent-bypass", "agent-bypass-pairs",
         "silent-region-timed", "tutorials-later", "region-calls", "region-outages", "region-upgrade",
         "readme", "python-timed", "slow-subscriber", "join-million", "badclients", "drain", "takeover", "slim",
         "slim-slow", "slim-drain", "slim-kill", "p2p-hostile", "proxy_path", "move-stall", "stop-stall"}

# Several nodes under load: one of these at a time.
HEAVY = {"silent-region", "nodejs-many", "compose", "release-upgrade", "catalogue-nodes", "skill-lanes",
         "region-restart", "region-restart-221", "region-restart-31",
         "skill-lane-workers", "skill-dispatch", "dispatch-versions", "bridge-versions",
         "queue-paging", "queue-backlog", "backlog-versions", "skill-crowd",
         "mcp-cluster", "call-causes", "call-causes-cluster", "fleet-operations", "fleet-versions",
         "skill-rollout", "skill-storm", "queue-failover", "queue-restart", "helm-chart", "helm-starts", "helm-changes",
         "helm-values", "helm-backups", "helm-worker", "helm-regions", "helm-package", "helm-podman",
         "slow-link", "session-limits", "slow-link-wasm", "silent-region-wasm", "platforms",
         "skill-sick", "skill-fairness", "skill-versions", "credential-containers", "member-versions",
         "killloop", "mls-race", "mls-steps", "agent-failover", "agents-directory", "slim-windows", "cluster-moves",
         "cluster-agents", "cluster-rolling", "cluster-token", "console", "majority", "agent-nearest", "regions",
         "console-skills", "console-many", "chat-example",
         "agent-regions",
         "failover", "python-slow", "tenant-flood", "switchover", "peer-clusters",
         "catalogue-storm", "shell-cluster", "region-layout", "region-versions", "pool-migration", "lane-loss", "lane-versions",
         "assistant-peer", "assistant-nodes"}

# The tests of --http3. docs/internals/quic.md says why others are not among them.
OVER_HTTP3 = {"health", "skytale", "python-wire", "python-timed", "agent-failover", "mls-talk", "mls-steps", "mls-race",
              "agents-directory", "authz", "killloop", "powercut", "bitflips", "repair", "fsyncgate", "slow-subscriber",
              "join-million", "markers", "fulldisk", "drain", "slim", "slim-auth", "doors", "slim-tail", "slim-absent",
              "slim-slow", "slim-versions", "etcd", "restored", "directories", "copies", "majority", "regions", "failover",
              "cluster-power", "cluster-moves", "cluster-token", "cluster-agents", "cluster-rolling", "authz-bound"}


def run_over_http3(words: list[str], limit: float, a: argparse.Namespace, show) -> tuple[str, float, str]:
    """The same as `run`; fails when no call took the way over HTTP/3."""
    with tempfile.TemporaryDirectory(prefix="posthouse-h3-") as folder:
        h3_node.prepare(a.bin, folder)
        os.environ["POSTHOUSE_TEST_HTTP3"] = "1"
        result, seconds, detail = run(words, limit, argparse.Namespace(**vars(a) | {"bin": folder}), show)
        if result == "PASS" and not os.path.exists(f"{folder}/crossed"):
            return "FAIL", seconds, "no call crossed to HTTP/3"
        return result, seconds, detail


def command(words: list[str], a: argparse.Namespace) -> list[str]:
    """Python's arguments for a test."""
    if words[0] == PYTEST:
        return ["-m", "pytest", *words, "-v" if a.verbose else "-q", "-rfEs", "--no-fold-skipped", "--tb=short", "--color=no"]
    return [str(HERE / words[0]), *words[1:], "--counts", a.counts]


def not_run(line: str) -> str | None:
    """What this line of a script or of pytest reports as skipped."""
    match = re.match(r"  (?:SKIP .*?: (?:NOT RUN: )?|SKIPPED )(.*)", line)
    return match and match[1]


def run(words: list[str], limit: float, a: argparse.Namespace, show) -> tuple[str, float, str]:
    """(result, seconds, last line)."""
    if words[0] != PYTEST and not (HERE / words[0]).exists():
        return "MISSING", 0, f"{words[0]} is not there"
    began = time.monotonic()
    process = subprocess.Popen(
        [sys.executable, "-u", "-X", "faulthandler", *command(words, a), "--bin", a.bin],
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, start_new_session=True, cwd=ROOT)
    # The test is the leader of its own process group: at its time limit it and what it started end.
    late = threading.Event()

    def stop() -> None:
        late.set()
        # Python first prints where each of its threads stands.
        process.send_signal(signal.SIGABRT)
        time.sleep(1)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)

    timer = threading.Timer(limit, stop)
    timer.start()
    lines: list[str] = []
    for line in process.stdout:
        line = line.rstrip()
        lines.append(line)
        if a.verbose or not line.startswith("PASS"):
            show("  " + line)
    status = process.wait()
    timer.cancel()
    seconds = time.monotonic() - began
    last = next((line for line in reversed(lines) if line.startswith(("PASS", "FAIL", "SKIP"))), "")
    if words[0] == PYTEST and lines:
        last = lines[-1].strip("= ")
    if late.is_set():
        return "FAIL", seconds, f"not done after {limit:.0f} s"
    if status == SKIPPED:
        return "SKIP", seconds, last
    if status == 0 and any(line.startswith("FAIL") for line in lines):
        return "FAIL", seconds, "exit status 0 in spite of a FAIL line"
    # The summary names the first failed check: a long log may be cut.
    first = next((line for line in lines if line.startswith("FAIL")), last)
    return ("PASS" if status == 0 else "FAIL"), seconds, first or f"exit status {status}"


class Runs:
    """The tests of one call, in lanes, and what came of them."""

    def __init__(self, a: argparse.Namespace):
        self.a = a
        self.results: dict[str, tuple] = {}
        self.not_run: list[str] = []
        self.lock = threading.Lock()

    def one(self, test: tuple, at_once: bool) -> None:
        name, words, limits, shows = test
        if self.a.core:
            words = words + CORE_OPTIONS.get(name, [])
        said = [f"{name}: {shows}"]

        def show(line: str) -> None:
            if at_once:
                print(line, flush=True)
            said.append(line)

        if at_once:
            print(said[0], flush=True)
        limit = limits[self.a.counts == "proof"]
        result, seconds, detail = (run_over_http3 if self.a.http3 else run)(words, limit, self.a, show)
        show(f"  {result} in {seconds:.0f} s")
        with self.lock:
            if not at_once:
                print("\n".join(said), flush=True)
            skips = list(filter(None, map(not_run, said))) or ["the whole test"] * (result == "SKIP")
            self.not_run += [f"{name}: {what}" for what in skips]
            self.results[name] = (name, result, seconds, detail)
            if self.a.record:
                row = name + " over HTTP/3" * self.a.http3
                record(self.a.record, self.a.counts, row, shows, result, seconds, summary(detail))

    def all(self, tests: list[tuple], lanes: int) -> None:
        alone = [test for test in tests if lanes == 1 or test[0] in ALONE
                 or (test[0], self.a.counts) == ("console", "proof")]
        for test in alone:
            self.one(test, True)
        waiting = [test for test in tests if test not in alone]

        heavy = threading.Lock()

        def lane() -> None:
            while True:
                with self.lock:
                    # The heavy ones first: else both lanes would wait for one at the end.
                    mine = next((t for t in waiting if t[0] in HEAVY), None)
                    if mine is None or not heavy.acquire(blocking=False):
                        mine = next((t for t in waiting if t[0] not in HEAVY), None)
                    if mine is not None:
                        waiting.remove(mine)
                    elif not waiting:
                        return
                if mine is None:
                    time.sleep(0.2)
                    continue
                self.one(mine, False)
                if mine[0] in HEAVY:
                    heavy.release()

        threads = [threading.Thread(target=lane) for _ in range(min(lanes, len(waiting)))]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()


def summary(line: str) -> str:
    line = re.sub(r"^(PASS|FAIL|SKIP) [^:]*: ", "", line)
    return line


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", default=str(ROOT / ".build/release"))
    parser.add_argument("--counts", choices=["ci", "proof"], default="ci")
    parser.add_argument("--only", default="")
    parser.add_argument("--record", default="")
    parser.add_argument("--verbose", action="store_true", help="PASS lines too")
    parser.add_argument("--lanes", type=int, default=0, help="tests at a time; 0: 2 for ci, 1 for proof")
    parser.add_argument("--core", action="store_true", help="only the tests of `make test`")
    parser.add_argument("--http3", action="store_true")
    parser.add_argument("--list", action="store_true")
    parser.add_argument("--backend", choices=BACKENDS, help="the back end of the Python and Node.js packages")
    a = parser.parse_args()
    a.bin = str(pathlib.Path(a.bin).resolve())
    wanted = [name for name in a.only.split(",") if name]
    unknown = set(wanted) - {name for name, *_ in TESTS}
    if unknown:
        print(f"no such test: {', '.join(sorted(unknown))}; --list --counts proof shows them", file=sys.stderr)
        return 2
    tests = [test for test in TESTS if (test[0] in wanted if wanted else test[0] in OVER_HTTP3 if a.http3 else
             test[0] in CORE if a.core else test[0] not in PROOF or a.counts == "proof")]
    if a.list:
        for name, words, _, shows in tests:
            print(f"{name:21} {words[0]:24} {shows}")
        return 0
    for program in ("posthoused", "posthouse"):
        if not (pathlib.Path(a.bin) / program).exists():
            print(f"FAIL run: {a.bin}/{program} is not built (make build)")
            return 1
    use_backend(a.backend)
    if a.core:
        cache_bytecode()
    runs = Runs(a)
    runs.all(tests, a.lanes or (2 if a.counts == "ci" else 1))
    results = [runs.results[test[0]] for test in tests]
    print()
    for name, result, seconds, detail in results:
        print(f"{result:8}{name:22}{seconds:6.0f} s   {summary(detail)[:150 if result == 'PASS' else 600]}")
    skipped = [name for name, result, _, _ in results if result == "SKIP"]
    for what in runs.not_run:
        print(f"*** NOT RUN in {what} ***")
    failed = [name for name, result, _, _ in results if result in ("FAIL", "MISSING")]
    print(f"\n{len(results) - len(failed) - len(skipped)} passed, {len(skipped)} skipped, "
          f"{len(failed)} failed" + (f": {', '.join(failed)}" if failed else ""))
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
