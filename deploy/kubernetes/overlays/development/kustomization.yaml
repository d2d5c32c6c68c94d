# Small cluster for development, with a store of its own. All pods can run on one machine.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: tidemark-development
resources:
  - ../../base
  - store.yaml
configMapGenerator:
  - name: tidemark-node
    behavior: replace
    files: [node.toml]
  - name: store
    files: [store.sh]
patches:
  - path: nodes.yaml
  - path: coordinators.yaml
  - path: namespace.yaml
  - path: network.yaml
