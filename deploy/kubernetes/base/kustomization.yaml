# Cluster of three nodes and two coordinators. You provide the secrets, the store and the image: see deploy/README.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: tidemark
labels:
  - pairs: { app.kubernetes.io/part-of: tidemark }
resources:
  - namespace.yaml
  - nodes.yaml
  - coordinators.yaml
  - network.yaml
# A changed setting creates a new ConfigMap, which causes a rolling restart.
configMapGenerator:
  - name: tidemark-node
    files: [node.toml]
  - name: tidemark-coordinator
    files: [coordinator.toml]
images:
  - name: tidemark
    newTag: 0.7.0
