apiVersion: v1
kind: Service
metadata:
  name: {{ include "weir.name" . }}
  {{- include "weir.metadata" . | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "weir.selector" . | nindent 4 }}
  ports:
    - name: clients
      port: 4437
      targetPort: clients
      appProtocol: {{ .Values.tls.enabled | ternary "https" "http" }}
