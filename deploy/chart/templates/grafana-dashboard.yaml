{{- $values := .Values.grafanaDashboard | default dict }}
{{- if $values.enabled }}
{{- $job := .Values.serviceMonitor.job }}
{{- $dashboard := .Files.Get "monitoring/dashboard.json" | mustFromJson }}
{{- range $dashboard.templating.list }}
  {{- if eq .name "job" }}
    {{- $_ := set . "current" (dict "text" $job "value" $job) }}
  {{- end }}
{{- end }}
{{- /* The dashboards of two releases must differ in uid (at most 40 characters), title and file name. */}}
{{- if ne $job "weir" }}
  {{- $_ := set $dashboard "uid" (printf "weir-%s" (sha256sum $job | trunc 12)) }}
  {{- $_ := set $dashboard "title" (printf "Weir (%s)" $job) }}
{{- end -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "weir.name" . }}-dashboard
  {{- mergeOverwrite (include "weir.metadata" . | fromYaml) (dict "labels" ($values.labels | default dict)) | toYaml | nindent 2 }}
  {{- with $values.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  {{ $dashboard.uid }}.json: {{ toJson $dashboard | quote }}
{{- end }}
