{{- $monitor := .Values.serviceMonitor }}
{{- if $monitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "weir.name" . }}
  {{- mergeOverwrite (include "weir.metadata" . | fromYaml) (dict "labels" ($monitor.labels | default dict)) | toYaml | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "weir.selector" . | nindent 6 }}
      app.kubernetes.io/component: peers
  endpoints:
    - port: admin
      path: /metrics
      interval: {{ $monitor.interval }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ quote $monitor.job }}}
        {{- /* The default is the pod's address. It changes with each restart, which resets the node's alerts. */}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
      {{- if .Values.tls.enabled }}
      scheme: https
      tlsConfig:
        {{- if $monitor.tlsConfig }}
        {{- toYaml $monitor.tlsConfig | nindent 8 }}
        {{- else }}
        {{- /* Prometheus connects to the pod's IP address, which the certificate does not have. */}}
        serverName: {{ include "weir.name" . }}.{{ .Release.Namespace }}.svc
        ca:
          secret: {name: {{ include "weir.tlsSecret" . }}, key: ca.crt}
        {{- end }}
      {{- end }}
      {{- with include "weir.loginsSecret" . }}
      authorization:
        credentials: {name: {{ $monitor.tokenSecretName | default . | quote }}, key: token}
      {{- end }}
{{- end }}
