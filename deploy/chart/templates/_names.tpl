{{/* Claims are named after this, so it depends on no value: another name would start an empty cluster. */}}
{{- define "weir.name" -}}
{{ contains .Chart.Name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name .Chart.Name) }}
{{- end }}

{{/* Immutable in a StatefulSet: a change here breaks the upgrade of every release. */}}
{{- define "weir.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Another name than the nodes', or the Services and the disruption budget would select these pods. */}}
{{- define "weir.backupSelector" -}}
app.kubernetes.io/name: {{ printf "%s-backup" .Chart.Name | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "weir.image" -}}
{{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
{{- end }}

{{/* The namespace and labels of an object. Pods do not get these, or every chart version would restart them. */}}
{{- define "weir.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "weir.selector" . | nindent 2 }}
  app.kubernetes.io/part-of: weir
  app.kubernetes.io/managed-by: {{ .Release.Service }}
  helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimAll "-._" }}
{{- end }}

{{/* The Secret with the operator's token. Empty if authentication is off. */}}
{{- define "weir.loginsSecret" -}}
{{- if ne (toString (.Values.config).auth) "off" -}}
{{ .Values.auth.secretName | default (printf "%s-logins" (include "weir.name" .)) }}
{{- end }}
{{- end }}

{{- define "weir.tlsSecret" -}}
{{ .Values.tls.secretName | default (printf "%s-tls" (include "weir.name" .)) }}
{{- end }}

{{- define "weir.peerTlsSecret" -}}
{{ .Values.tls.peerSecretName | default (printf "%s-peer-tls" (include "weir.name" .)) }}
{{- end }}

{{/* The Secret whose ca.crt the pods trust. Empty if none is sure to have one: the user's certificate may come from a public CA. */}}
{{- define "weir.caSecret" -}}
{{- if .Values.tls.peers }}{{ include "weir.peerTlsSecret" . }}
{{- else if and .Values.tls.enabled (not .Values.tls.secretName) }}{{ include "weir.tlsSecret" . }}
{{- end }}
{{- end }}

{{/* The volumes of a pod, each with the key of its values. */}}
{{- define "weir.claims" -}}
{{- with .Values.storage -}}
- {name: data, key: storage, size: {{ quote .size }}, className: {{ .className | default "" | quote }}}
{{- if (.journal).size }}
- {name: journal, key: storage.journal, size: {{ quote .journal.size }}, className: {{ .journal.className | default .className | default "" | quote }}}
{{- end }}
{{- end }}
{{- end }}
