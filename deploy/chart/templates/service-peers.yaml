apiVersion: v1
kind: Service
metadata:
  name: {{ include "weir.name" . }}-peers
  {{- include "weir.metadata" . | nindent 2 }}
    app.kubernetes.io/component: peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "weir.selector" . | nindent 4 }}
  ports:
    - {name: peers, port: 4436, targetPort: peers}
    - {name: admin, port: 4439, targetPort: admin}
