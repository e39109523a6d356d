apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
# Not for use by itself: an overlay says how many nodes there are.
resources:
  - service-account.yaml
  - service.yaml
  - service-peers.yaml
  - statefulset.yaml
  - pod-disruption-budget.yaml
  - network-policy.yaml
labels:
  - pairs:
      app.kubernetes.io/part-of: weir
images:
  - name: weir
    newTag: 0.2.0
# The configuration of every node, as the program's environment. What differs from node to node is in
# statefulset.yaml. The name gets a hash of the content, so a change here restarts the nodes one after the other.
configMapGenerator:
  - name: weir
    envs:
      - weir.env
