# The manual is docs/operating/kubernetes.md.

# 1, or 3 and more. Change it with `helm upgrade`, which drains nodes before it removes them.
replicas: 3
fullnameOverride: ""
clusterDomain: cluster.local

image:
  # Required: where you have pushed the image of ops/package/Containerfile.
  repository: ""
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
# The chart's jobs store Secrets and run `posthouse cluster resize` with it.
kubectlImage: registry.k8s.io/kubectl:v1.34.3

# Settings of the nodes (docs/reference/settings.md), such as `retention.age: 30d`. A change restarts the pods one by one.
settings: {}

# How nodes address each other: hostname (the pod's name in the headless service) or ip, which waits for no DNS cache.
advertise: hostname
# The host that /v1/relays lists for each node; {node} is the pod's name. Empty: the pod's IP address.
publicHost: ""
# Listen on IPv6.
ipv6: false

certificates:
  # job: the chart creates and renews them. cert-manager: it does. secret: you do, with `posthouse tls cluster`.
  source: job
  # With source secret.
  secretName: ""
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
  secretName: ""

service:
  type: ClusterIP
  annotations: {}
  # Besides 5443 (gRPC) and 8443 (HTTP) with TLS: 5000 and 8080 without.
  plaintext: false
  # HTTP/3 on UDP port 4443.
  quic: false
  # The skill registry on 50052, without TLS or credential.
  registry: false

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
  # Jobs that drain, forget and readmit nodes around `helm upgrade` and `helm rollback`.
  hooks: true
  timeoutSeconds: 3600

shutdown:
  # A pod serves on for this long, until load balancers have dropped it.
  delaySeconds: 5
  # Then it has this long to hand over its slots and close its streams.
  drainSeconds: 30

disruptionBudget: true
# DoNotSchedule, ScheduleAnyway, or "" for no constraint.
spread:
  zones: ScheduleAnyway
  machines: ScheduleAnyway

# Both require the Prometheus Operator. The ServiceMonitor opens /metrics on the pods' port 8081 without a credential.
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
