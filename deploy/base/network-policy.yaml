# Only the nodes need the peer and admin ports. The kubelet's probes come from the pod's own machine and `kubectl exec` from
# inside the pod; neither is restricted by this.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: weir
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: weir
  policyTypes:
    - Ingress
  ingress:
    - ports:
        - port: clients
    - ports:
        - port: peers
        - port: admin
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: weir
