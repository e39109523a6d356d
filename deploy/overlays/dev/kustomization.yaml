apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
# One node: nothing survives the loss of its volume. It can grow, see src/docs/kubernetes.md.
namespace: weir-dev
resources:
  - ../../base
configMapGenerator:
  - name: weir
    behavior: merge
    literals:
      - WEIR_NODES=weir-0.weir-peers:4436
patches:
  - target:
      kind: StatefulSet
      name: weir
    patch: |-
      - op: replace
        path: /spec/template/spec/containers/0/resources/requests
        value:
          cpu: 100m
          memory: 256Mi
