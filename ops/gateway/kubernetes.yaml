# Two replicas of posthouse-gateway. Set the image, the skills and the URL, and point an Ingress with TLS at the Service.
#   kubectl create secret generic gateway --from-file=credential --from-file=tokens
apiVersion: apps/v1
kind: Deployment
metadata:
  name: gateway
spec:
  replicas: 2
  selector:
    matchLabels: {app: gateway}
  template:
    metadata:
      labels: {app: gateway}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # This time is above the sum of --drain-delay and --grace.
      terminationGracePeriodSeconds: 35
      securityContext:
        runAsNonRoot: true
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: gateway
          image: registry.example.com/posthouse-gateway:VERSION
          args:
            - posthouse-gateway
            - --skill=shout
            - --listen=0.0.0.0:8080
            - --public-url=https://skills.example.com
            - --tokens-file=/etc/gateway/tokens
          env:
            - {name: POSTHOUSE_CREDENTIAL_FILE, value: /etc/gateway/credential}
          ports:
            - {name: http, containerPort: 8080}
          livenessProbe:
            httpGet: {path: /livez, port: http}
            initialDelaySeconds: 30
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests: {cpu: 250m, memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: secret, mountPath: /etc/gateway, readOnly: true}
      volumes:
        - name: secret
          secret: {secretName: gateway, defaultMode: 0440}
---
apiVersion: v1
kind: Service
metadata:
  name: gateway
spec:
  selector: {app: gateway}
  ports:
    - {name: http, port: 80, targetPort: http}
