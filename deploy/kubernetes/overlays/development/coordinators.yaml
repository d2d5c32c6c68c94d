apiVersion: apps/v1
kind: Deployment
metadata:
  name: tidemark-coordinator
spec:
  template:
    spec:
      containers:
        - name: coordinator
          imagePullPolicy: IfNotPresent
          env:
            - { name: TIDEMARK_MEMORY_BUDGET, value: 192MiB }
          resources:
            requests: { cpu: 100m, memory: 256Mi }
            limits: { memory: 256Mi }
