# Gives each node its name in DNS: weir-0.weir-peers, weir-1.weir-peers, ... Its own name resolves to all pods.
apiVersion: v1
kind: Service
metadata:
  name: weir-peers
spec:
  clusterIP: None
  # Nodes become ready only after they found each other, so they must find each other before.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: weir
  ports:
    - name: peers
      port: 4436
      targetPort: peers
