{{- $values := .Values.prometheusRule | default dict }}
{{- if $values.enabled }}
{{- $spec := .Files.Get "monitoring/alerts.yaml" | fromYaml }}
{{- range $spec.groups }}
  {{- range .rules }}
    {{- /* Selects this release's job in each of Weir's metrics, or two releases would raise every alert twice. */}}
    {{- $expr := regexReplaceAll `\b(weir_\w+)\{` .expr `${1}{job="weir", ` }}
    {{- $expr = regexReplaceAll `\b(weir_\w+)([^\w{]|$)` $expr `${1}{job="weir"}${2}` }}
    {{- /* Without targets, no series has the namespace by which alerts are routed. */}}
    {{- $labelled := printf `label_replace(${0}, "namespace", %q, "", "")` $.Release.Namespace }}
    {{- $expr = regexReplaceAll `absent\([^)]*\)` $expr $labelled }}
    {{- $_ := set . "expr" (replace `job="weir"` (printf "job=%q" $.Values.serviceMonitor.job) $expr) }}
    {{- if $values.runbookBaseUrl }}
      {{- $url := printf "%s/%s" (trimSuffix "/" $values.runbookBaseUrl) .annotations.runbook_url }}
      {{- $_ := set .annotations "runbook_url" $url }}
    {{- end }}
  {{- end }}
{{- end -}}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "weir.name" . }}
  {{- mergeOverwrite (include "weir.metadata" . | fromYaml) (dict "labels" ($values.labels | default dict)) | toYaml | nindent 2 }}
spec: {{- toYaml $spec | nindent 2 }}
{{- end }}
