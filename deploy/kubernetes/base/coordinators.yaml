# Coordinators, which answer queries. They are stateless, so any number of them works.
apiVersion: v1
kind: Service
metadata:
  name: tidemark
  labels: { app.kubernetes.io/name: tidemark, app.kubernetes.io/component: coordinator }
spec:
  selector: { app.kubernetes.io/name: tidemark, app.kubernetes.io/component: coordinator }
  ports:
    - { name: https, port: 8100, targetPort: https, protocol: TCP, appProtocol: https }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: tidemark-coordinators
spec:
  minAvailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: tidemark, app.kubernetes.io/component: coordinator }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: tidemark-coordinator
  labels: { app.kubernetes.io/name: tidemark, app.kubernetes.io/component: coordinator }
spec:
  replicas: 2
  strategy:
    type: RollingUpdate
    rollingUpdate: { maxUnavailable: 0, maxSurge: 1 }
  selector:
    matchLabels: { app.kubernetes.io/name: tidemark, app.kubernetes.io/component: coordinator }
  template:
    metadata:
      labels: { app.kubernetes.io/name: tidemark, app.kubernetes.io/component: coordinator }
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: tidemark, app.kubernetes.io/component: coordinator }
      containers:
        - name: coordinator
          image: tidemark
          args: [coordinator]
          env:
            - { name: TIDEMARK_CONFIG, value: /etc/tidemark/config/coordinator.toml }
            - { name: TIDEMARK_MEMORY_BUDGET, value: 1536MiB }
            - { name: TIDEMARK_ID, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
            - { name: TIDEMARK_ADVERTISE, value: "$(POD_IP):8100" }
            - { name: TIDEMARK_CLUSTER_KEY, valueFrom: { secretKeyRef: { name: tidemark-cluster, key: key } } }
          ports:
            - { name: https, containerPort: 8100, protocol: TCP }
            - { name: gossip, containerPort: 8100, protocol: UDP }
          startupProbe:
            httpGet: { path: /healthz, port: https, scheme: HTTPS }
            periodSeconds: 2
            failureThreshold: 30
          # 200 if the reachable nodes have all shards.
          readinessProbe:
            httpGet: { path: /readyz, port: https, scheme: HTTPS }
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 2
          livenessProbe:
            httpGet: { path: /healthz, port: https, scheme: HTTPS }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          lifecycle:
            preStop: { sleep: { seconds: 5 } }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          resources:
            requests: { cpu: "1", memory: 2Gi }
            limits: { memory: 2Gi }
          volumeMounts:
            - { name: config, mountPath: /etc/tidemark/config, readOnly: true }
            - { name: tls, mountPath: /etc/tidemark/tls, readOnly: true }
            - { name: tokens, mountPath: /etc/tidemark/tokens, readOnly: true }
      volumes:
        - { name: config, configMap: { name: tidemark-coordinator } }
        - { name: tls, secret: { secretName: tidemark-tls, defaultMode: 0440 } }
        - { name: tokens, secret: { secretName: tidemark-tokens, defaultMode: 0440 } }
