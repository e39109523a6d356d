{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "weir.name" . }}
  {{- include "weir.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "weir.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: clients}]
    - ports: [{port: peers}, {port: admin}]
      from:
        - podSelector:
            matchLabels: {{- include "weir.selector" . | nindent 14 }}
    {{- if (.Values.backup).url }}
    - ports: [{port: admin}]
      from:
        - podSelector:
            matchLabels: {{- include "weir.backupSelector" . | nindent 14 }}
    {{- end }}
    {{- with .Values.networkPolicy.adminFrom }}
    - ports: [{port: admin}]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
