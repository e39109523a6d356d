{{/*
The container's variables. They are in the pod template, not in a ConfigMap: a pod that restarts during a stalled rollout
then keeps the settings that worked.
*/}}
{{- define "weir.environment" -}}
{{- $name := include "weir.name" . -}}
{{- $any := .Values.ipv6 | ternary "[::]" "0.0.0.0" -}}
- name: POD_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: WEIR_ZONE
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
- {name: WEIR_LISTEN, value: "{{ $any }}:4437"}
- {name: WEIR_PEER_LISTEN, value: "{{ $any }}:4436"}
- {name: WEIR_ADMIN_LISTEN, value: "{{ $any }}:4439"}
- {name: WEIR_PEER_ADVERTISE, value: "$(POD_NAME).{{ $name }}-peers:4436"}
- {name: WEIR_CLIENT_ADVERTISE, value: "$(POD_NAME).{{ $name }}-peers.{{ .Release.Namespace }}.svc:4437"}
- {name: WEIR_ADMIN_ADVERTISE, value: "$(POD_NAME).{{ $name }}-peers.{{ .Release.Namespace }}.svc:4439"}
- {name: WEIR_DATA_DIR, value: /var/lib/weir}
- {name: WEIR_DRAIN_TIMEOUT, value: {{ int .Values.drainSeconds }}s}
{{- if .Values.tls.enabled }}
- {name: WEIR_TLS_CERT, value: /etc/weir/tls/tls.crt}
- {name: WEIR_TLS_KEY, value: /etc/weir/tls/tls.key}
- {name: WEIR_ADMIN_URL, value: "https://localhost:4439"}
{{- end }}
{{- if include "weir.caSecret" . }}
- {name: WEIR_CA, value: /etc/weir/trust}
{{- end }}
{{- with .Values.tls.peers }}
- {name: WEIR_PEER_TLS, value: {{ . }}}
- {name: WEIR_PEER_TLS_CERT, value: /etc/weir/peer-tls/tls.crt}
- {name: WEIR_PEER_TLS_KEY, value: /etc/weir/peer-tls/tls.key}
- {name: WEIR_PEER_TLS_CA, value: /etc/weir/trust}
{{- end }}
{{- if include "weir.loginsSecret" . }}
{{- /* Without this, an image.tag of 0.1.0 would ignore the token. */}}
- {name: WEIR_AUTH, value: "on"}
- {name: WEIR_AUTH_TOKEN_FILE, value: /etc/weir/logins/token}
{{- end }}
{{- /* Later nodes join through the first three, so scaling beyond three restarts no pod. */}}
{{- $nodes := list }}
{{- range eq (int .Values.replicas) 1 | ternary 1 3 | until }}
  {{- $nodes = append $nodes (printf "%s-%d.%s-peers:4436" $name . $name) }}
{{- end }}
{{- $defaults := dict "nodes" $nodes }}
{{- if gt (len $nodes) 1 }}
  {{- $_ := set $defaults "discover" (printf "%s-peers:4436" $name) }}
{{- end }}
{{- range $key, $value := merge (.Values.config | default dict | deepCopy) $defaults }}
{{- if not (kindIs "invalid" $value) }}
- {name: WEIR_{{ upper $key }}, value: {{ include "weir.setting" $value | quote }}}
{{- end }}
{{- end }}
{{- include "weir.bucketEnvironment" . }}
{{- with .Values.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* How nodes and backups reach object storage. */}}
{{- define "weir.bucketEnvironment" -}}
{{- range $name, $value := (.Values.objectStorage).env }}
- {name: {{ $name }}, value: {{ include "weir.setting" $value | quote }}}
{{- end }}
{{- end }}

{{- define "weir.bucketKeys" -}}
{{- with (.Values.objectStorage).secretName -}}
envFrom: [{secretRef: {name: {{ quote . }}}}]
{{- end }}
{{- end }}

{{/* A setting as text. Helm would print a large number as 2.68e+08, and Kubernetes would expand $(NAME) and $$. */}}
{{- define "weir.setting" -}}
{{- if kindIs "float64" . }}{{ printf "%.0f" . }}
{{- else }}{{ join "," . | replace "$" "$$" }}
{{- end }}
{{- end }}
