# Two workers of translator.py, beside the Helm chart in the namespace `relay`. docs/operating/kubernetes.md creates their
# Secret.
#
# POSTHOUSE_URL overrides the address in the credential, which is the forwarded port on your machine. The credential is a
# mounted file and not a variable, so that running workers adopt a renewed one. The kubelet can take a minute or two to
# update the file. In place of the credential's API key, a pod can sign in with its service account's token
# (docs/operating/issuers.md).
#
# The startup probe allows five minutes for start hooks and the first connection. The readiness probe paces a rollout, so
# that an old pod stops only when a new pod can take calls; the relay itself ignores this probe. The liveness probe restarts
# a worker whose event loop has been blocked for a minute. It passes while the relay is down, so an outage does not restart
# your workers.
#
# terminationGracePeriodSeconds must cover the worker's shutdown: the `grace` of 30 s, 5 s for cancelled handlers, and 10 s
# to exit. Add 30 s if there are stop hooks. `command` starts Python directly, because a shell may not pass SIGTERM on. No preStop
# delay is needed, because the worker itself tells the relay to stop sending calls.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: translator
spec:
  replicas: 2
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels: {app: translator}
  template:
    metadata:
      labels: {app: translator}
    spec:
      terminationGracePeriodSeconds: 50
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: translator
          image: images.example.org/translator:1.0
          command: [python3, -m, translator]
          env:
            - {name: POSTHOUSE_URL, value: "https://posthouse.relay.svc:8443"}
            - {name: POSTHOUSE_CREDENTIAL_FILE, value: /etc/translator/credential}
          ports:
            - {name: probes, containerPort: 8081}
          startupProbe:
            httpGet: {path: /readyz, port: probes}
            periodSeconds: 2
            failureThreshold: 150
          readinessProbe:
            httpGet: {path: /readyz, port: probes}
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            httpGet: {path: /livez, port: probes}
            periodSeconds: 10
            timeoutSeconds: 3
            failureThreshold: 6
          resources:
            requests: {cpu: 100m, memory: 256Mi}
            limits: {memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: credential, mountPath: /etc/translator, readOnly: true}
      volumes:
        - name: credential
          secret: {secretName: translator, defaultMode: 0440}
