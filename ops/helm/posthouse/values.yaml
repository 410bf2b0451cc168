# The manual is docs/operating/kubernetes.md.
#
# A parent chart may add `enabled` for its condition, and `global`. This chart reads neither, so set image.repository,
# kubectlImage, imagePullSecrets and persistence.storageClass under the chart's name or alias. In a release named shop, the
# StatefulSet and the client service are shop-posthouse, whatever the alias is. An upgrade can turn the subchart on or off,
# and turning it off keeps the volumes and the certificates' Secrets. For two clusters in one release, list the chart under
# two aliases, and give the second a nameOverride. Otherwise each cluster's Services would select the other's pods, so the
# chart refuses to render.

# 1, or 3 and more. Change it with `helm upgrade`, which drains nodes before it removes them.
# A new cluster forms only when all its pods are running.
replicas: 3
# Replaces "posthouse" in names and selectors. Choose both overrides before you install.
nameOverride: ""
fullnameOverride: ""
clusterDomain: cluster.local
# Labels of all objects and pods, apart from volume claims and the certificates' Secrets.
commonLabels: {}

image:
  # Required: where you have pushed the image of ops/package/Containerfile.
  # An image of your own must start posthoused from its entry point. The chart's jobs need sh, ldd and the core utilities in
  # it.
  repository: ""
  # Empty: the chart's appVersion.
  tag: ""
  # sha256:... pins the image, whatever the tag is.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
# The chart's jobs store Secrets and run commands in the nodes' pods with it. It may end with @sha256:...
kubectlImage: registry.k8s.io/kubectl:v1.34.3

# The nodes' account, which needs no rights. Without create and name, they have the namespace's default account.
# Its token is not mounted.
serviceAccount:
  create: false
  name: ""
  annotations: {}

# Settings of the nodes (docs/reference/settings.md), such as `retention.age: 30d`. A change restarts the pods one by one.
settings: {}

# How nodes address each other: hostname (the pod's name in the headless service) or ip, which waits for no DNS cache.
advertise: hostname
# The host that /v1/relays lists for each node; {node} is the pod's name. Empty: the pod's IP address.
publicHost: ""
# Listen on IPv6.
ipv6: false

# Nodes load renewed certificates without a restart. No node mounts the CA's key, but each mounts the keys of all nodes,
# because the pods of a StatefulSet share one template. To change the source or the CA, uninstall the release and install it
# again. The volumes stay valid, because the nodes' ids are derived from their names.
certificates:
  # job: the chart creates and renews them. cert-manager: it does. secret: you do, with `posthouse tls cluster`.
  # With job, a hook creates the Secrets NAME-ca and NAME-nodes. With secret, store the command's output with `kubectl create
  # secret generic SECRET --from-file=certs`.
  source: job
  # With source secret.
  secretName: ""
  # The cluster's name in the certificates, which can never change. Empty: the name of the StatefulSet.
  clusterName: ""
  # Further names in the nodes' certificates, for clients; {node} is the pod's name.
  hosts: []
  days: 365
  # With source job: when to renew certificates that have passed half of their life.
  schedule: "17 3 * * *"
  certManager:
    # Empty: the chart creates a CA for this cluster. Whoever can use the issuer can join the cluster.
    issuerRef: {}
    # Certificates are issued for so many pods, so that scaling within that number restarts none.
    nodes: 9

tls:
  # A kubernetes.io/tls Secret for the client ports. Empty: each node shows its cluster certificate.
  # The nodes show it on all client ports, so agents inside Kubernetes must use one of its names too.
  secretName: ""

service:
  type: ClusterIP
  annotations: {}
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  externalTrafficPolicy: ""
  # Besides 5443 (gRPC) and 8443 (HTTP) with TLS: 5000 and 8080 without.
  plaintext: false
  # HTTP/3 on UDP port 4443.
  quic: false
  # The skill registry on 50052, without TLS or credential.
  registry: false

# A TCP load balancer for agents outside Kubernetes. Like the Ingress, it leads to the nodes' edge listener on 9443 alone.
loadBalancer:
  enabled: false
  # Required: the names or IPv4 addresses that agents use. They go into the certificates, and nodes advertise the first.
  hosts: []
  port: 443
  annotations: {}
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  externalTrafficPolicy: ""

ingress:
  enabled: false
  # Required: the names that agents use. They go into the certificates, and nodes advertise the first.
  hosts: []
  # The controller's HTTPS port, as agents reach it.
  port: 443
  className: ""
  # Required, for the annotations: ingress-nginx, haproxy (haproxy.org), or other for none.
  # Agents hold long-lived gRPC streams. haproxy needs nothing for passthrough; for terminate, raise timeout-client in its
  # ConfigMap. ingress-nginx must run with --enable-ssl-passthrough for passthrough; for terminate, raise client-body-timeout
  # in its ConfigMap, and note the limits in ops/proxies/nginx-http.conf. Other controllers need their passthrough
  # annotation, or for terminate HTTP/2 with TLS to the nodes, no buffering, no body limit and long timeouts.
  controller: ""
  # passthrough: the nodes show their certificate. terminate: the controller shows secretName, or its default.
  # With terminate, the chart's annotations do not make the controller verify the nodes' certificates.
  tls: passthrough
  secretName: ""
  annotations: {}

# A Service for each pod's port 7000, for the nodes of other regions.
podServices:
  enabled: false
  # LoadBalancer, or ClusterIP where services are routed between Kubernetes clusters.
  type: LoadBalancer
  # {node} is the pod's name.
  annotations: {}
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  externalTrafficPolicy: ""

# clients, edge, monitoring and regions are lists of podSelector, namespaceSelector or ipBlock.
# The policy does not select the chart's jobs. If the namespace denies egress by default, let pods with the label
# app.kubernetes.io/component=job reach the API server.
networkPolicy:
  enabled: false
  # Who reaches the client ports. Empty: everybody.
  clients: []
  # Who reaches the port of loadBalancer and ingress. Empty: everybody.
  edge: []
  # Who reaches the probes and metrics on 8081. Empty: only the kubelet.
  monitoring: []
  # Who reaches port 7000 besides this release's nodes.
  # With restrictEgress, it must also cover the other regions' nodes as destinations.
  regions: []
  # Rules for listeners that you open in settings, which nobody reaches otherwise.
  extraIngress: []
  # Nodes may connect only to nodes, DNS and extraEgress. Issuers, peers and your own etcd then need rules there.
  restrictEgress: false
  extraEgress: []

# One cluster over several Kubernetes clusters (docs/operating/kubernetes-regions.md). All have the same values here, apart from name.
# All regions must use one CA. With certificates.source job, put the CA and its key into each release's Secret RELEASE-ca,
# because the chart refuses to create a CA for a region. With cert-manager, set issuerRef to an issuer with the shared CA.
# With secret, run `posthouse tls cluster` for each region, with the same --dir and a different --out.
#
# To make an existing release the first region:
#  1. Upgrade the release to the current chart.
#  2. Set certificates.clusterName to the name of its StatefulSet, and copy its CA's Secret to the other regions.
#  3. Upgrade the release with these values.
#  4. Run `posthouse ring stage NODE --region REGION` for each of its nodes, then `ring plan` and `ring apply`.
region:
  # The release's name must end with it, except in the first region. The chart then sets cluster.region and the profile wan.
  name: ""
  # The region that bootstraps the cluster. The others only join.
  # Its pods do so when all of them run on empty volumes and no seed reports a cluster. A release cannot see the values of
  # the others, so keep this value in the shared file.
  first: ""
  # Set it to false once the cluster exists, so that the first region only joins too.
  bootstrap: true
  # For each region, HOST:PORT of some of its nodes.
  seeds: {}
  # The name at which all regions reach port 7000 of a pod; {node} is the pod's name.
  # A node has only one address, so the nodes within a region use it too.
  host: ""
  # HOST:PORT of all regions' load balancers or Ingresses. They go into the certificates, and agents choose the nearest.
  edges: []

# A CronJob for each pod writes a full backup to /var/backups/posthouse/POD. A pod cannot start without its backup volume.
# Choose a quiet time: while a node copies a backup, its other maintenance waits, including `channel verify` and the scan of
# tenants' storage. The jobs' service account can run commands in the nodes' pods, which gives it an operator's access.
#
# To make a backup at once: kubectl create job extra-backup --from=cronjob/posthouse-backup-0
# A directory with a name such as 20260131T024300Z is always a complete backup. Rename it to keep it from being removed.
# If the job or the node is killed, the job retries for about ten minutes, and removes the unfinished files. If the volume is
# full, the job fails, the earlier backups stay, and the node keeps serving: enlarge the claim, or lower keep.
#
# Turn backups on later: with existingClaim, `helm upgrade` is enough. With size, the StatefulSet needs another claim
# template, which Kubernetes does not let you add. So replace the StatefulSet while its pods keep running:
#   kubectl delete statefulset posthouse --cascade=orphan
#   helm upgrade posthouse ops/helm/posthouse --reuse-values --set backup.enabled=true,backup.size=80Gi
#   for pod in posthouse-0 posthouse-1 posthouse-2; do
#     kubectl delete pod $pod && kubectl wait --for=create pod/$pod &&
#       kubectl wait --for=condition=Ready pod/$pod --timeout=30m || break
#   done
# Do not pass --wait to Helm, and delete the pods in ascending order. The controller stops at the first pod that lacks the
# volume, and neither replaces that pod nor recreates a later one.
# You also need the first command before you turn the volumes off, change size or storageClass, or roll back across such a
# change. A new size applies only to new claims, so enlarge the existing ones (node-backups-posthouse-0 and so on) yourself.
backup:
  enabled: false
  schedule: "43 2 * * *"
  timeZone: Etc/UTC
  suspend: false
  # Backups of each node. The volume needs space for one more, because the oldest goes only when the new one is complete.
  keep: 3
  timeoutSeconds: 21600
  # Either a volume of this size for each pod,
  size: ""
  storageClass: ""
  # or your ReadWriteMany claim for all of them, which user 10001 can write to.
  existingClaim: ""

# The chart refuses to change these in an installed release.
persistence:
  size: 20Gi
  # Empty: the default class.
  storageClass: ""

# Event loops follow the CPU limit, and caches the memory limit.
resources:
  requests:
    cpu: 500m
    memory: 2Gi
  limits:
    memory: 2Gi

scaling:
  # Jobs that drain, forget and readmit nodes around `helm upgrade`, `helm rollback` and a sync of Argo CD.
  # They run `posthouse cluster resize` in the first pod, ignore nodes that are not named like the release's pods, and wait
  # while a node in another region is down. If your tool applies the rendered chart without regard to hooks, set this to
  # false. Then run `cluster resize` yourself before each change of replicas, and again with --forget afterwards.
  hooks: true
  timeoutSeconds: 3600

shutdown:
  # A pod serves on for this long, until load balancers have dropped it.
  delaySeconds: 5
  # Then it has this long to hand over its slots and close its streams.
  drainSeconds: 30

disruptionBudget: true
# AlwaysAllow: a pod that is not ready never blocks the drain of its machine. That includes a pod that is catching up.
# IfHealthyBudget protects such a pod while another pod is down.
unhealthyPodEvictionPolicy: AlwaysAllow
# DoNotSchedule, ScheduleAnyway, or "" for no constraint.
# A node reads its zone from the pod's label topology.kubernetes.io/zone, which Kubernetes sets from 1.35 on. On earlier
# versions the pods are still spread, but with more than three nodes, a slot's replicas may share a zone.
spread:
  zones: ScheduleAnyway
  machines: ScheduleAnyway

# Both require the Prometheus Operator. The ServiceMonitor opens /metrics on the pods' port 8081 without a credential.
# Metrics with the names of skills and peers also require the setting probes.metrics_names.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}
alerts:
  enabled: false
  labels: {}

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

podAnnotations: {}
podLabels: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
