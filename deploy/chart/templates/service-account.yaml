apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "weir.name" . }}
  {{- include "weir.metadata" . | nindent 2 }}
automountServiceAccountToken: false
