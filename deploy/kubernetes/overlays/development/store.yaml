# S3-compatible store for development. The secret `tidemark-store` has its user and password as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY,
# and also AWS_ENDPOINT_URL=http://store:9000 and AWS_ALLOW_HTTP=true.
apiVersion: v1
kind: Service
metadata:
  name: store
  labels: { app.kubernetes.io/name: store }
spec:
  selector: { app.kubernetes.io/name: store }
  ports:
    - { name: s3, port: 9000, targetPort: s3, protocol: TCP }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: store
  labels: { app.kubernetes.io/name: store }
spec:
  accessModes: [ReadWriteOnce]
  resources: { requests: { storage: 5Gi } }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: store
  labels: { app.kubernetes.io/name: store }
spec:
  replicas: 1
  strategy: { type: Recreate }
  selector:
    matchLabels: { app.kubernetes.io/name: store }
  template:
    metadata:
      labels: { app.kubernetes.io/name: store }
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: store
          image: chrislusf/seaweedfs:4.18
          command: [/bin/sh, /etc/store/store.sh]
          terminationMessagePolicy: FallbackToLogsOnError
          env:
            - { name: AWS_ACCESS_KEY_ID, valueFrom: { secretKeyRef: { name: tidemark-store, key: AWS_ACCESS_KEY_ID } } }
            - { name: AWS_SECRET_ACCESS_KEY, valueFrom: { secretKeyRef: { name: tidemark-store, key: AWS_SECRET_ACCESS_KEY } } }
            # Go does not see the limit of its container.
            - { name: GOMEMLIMIT, value: 384MiB }
          ports:
            - { name: s3, containerPort: 9000, protocol: TCP }
          readinessProbe:
            exec: { command: [/bin/sh, /etc/store/store.sh, ready] }
            timeoutSeconds: 5
            periodSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          resources:
            requests: { cpu: 100m, memory: 512Mi }
            limits: { memory: 512Mi }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: scratch, mountPath: /tmp }
            - { name: script, mountPath: /etc/store, readOnly: true }
      volumes:
        - { name: data, persistentVolumeClaim: { claimName: store } }
        - { name: scratch, emptyDir: { sizeLimit: 64Mi } }
        - { name: script, configMap: { name: store } }
---
# SeaweedFS opens a gRPC port beside that of S3, which no other pod needs.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: store
  labels: { app.kubernetes.io/name: store }
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: store }
  policyTypes: [Ingress]
  ingress:
    - ports:
        - { port: 9000, protocol: TCP }
