apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
# Three nodes: any one may be lost.
namespace: weir
resources:
  - ../../base
configMapGenerator:
  - name: weir
    behavior: merge
    literals:
      # The nodes that found the cluster. Leave it as it is when nodes are added later.
      - WEIR_NODES=weir-0.weir-peers:4436,weir-1.weir-peers:4436,weir-2.weir-peers:4436
      # If those three all lose their volumes, they find the later pods here, and do not found a second cluster.
      - WEIR_DISCOVER=weir-peers:4436
replicas:
  - name: weir
    count: 3
patches:
  - target:
      kind: StatefulSet
      name: weir
    patch: |-
      - op: replace
        path: /spec/volumeClaimTemplates/0/spec/resources/requests/storage
        value: 50Gi
