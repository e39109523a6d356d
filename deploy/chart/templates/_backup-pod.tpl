{{/* The pod that takes backups, for a CronJob or a Deployment. */}}
{{- define "weir.backupPod" -}}
{{- $name := include "weir.name" . }}
{{- $logins := include "weir.loginsSecret" . }}
{{- $backup := .Values.backup -}}
metadata:
  labels:
    {{- merge (include "weir.backupSelector" . | fromYaml) ($backup.podLabels | default dict) | toYaml | nindent 4 }}
  {{- with $backup.podAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  restartPolicy: {{ $backup.every | empty | ternary "Never" "Always" }}
  serviceAccountName: {{ $name }}
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext: {{- toYaml .Values.podSecurityContext | nindent 4 }}
  {{- range $field, $value := pick .Values "imagePullSecrets" "nodeSelector" "priorityClassName" "tolerations" }}
  {{- if $value }}
  {{- dict $field $value | toYaml | nindent 2 }}
  {{- end }}
  {{- end }}
  containers:
    - name: backup
      image: {{ include "weir.image" . }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      args: [cluster, backup, {{ include "weir.setting" $backup.url | quote }}, --keep, "{{ int $backup.keep }}"
        {{- with $backup.every }}, --every, {{ quote . }}, --full-every, {{ $backup.fullEvery | default "1d" | quote }}{{ end }}]
      {{- include "weir.bucketKeys" . | nindent 6 }}
      env:
        {{- /* As in the nodes' pods, where extraEnv may refer to it. */}}
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: WEIR_ADMIN_URL
          value: {{ .Values.tls.enabled | ternary "https" "http" }}://{{ $name }}-ready.{{ .Release.Namespace }}.svc:4439
        {{- if .Values.tls.enabled }}
        {{- /* The command trusts the nodes' own certificate, whatever its names and issuer. The key is not mounted. */}}
        - {name: WEIR_TLS_CERT, value: /etc/weir/tls/tls.crt}
        - {name: WEIR_TLS_KEY, value: /etc/weir/tls/tls.key}
        {{- end }}
        {{- if $logins }}
        - {name: WEIR_TOKEN_FILE, value: /etc/weir/logins/token}
        {{- end }}
        {{- with include "weir.bucketEnvironment" . }}
        {{- . | trim | nindent 8 }}
        {{- end }}
        {{- range .Values.extraEnv | default list | deepCopy }}
        {{- /* Weir's own variables configure a node, and could override those above. */}}
        {{- if not (hasPrefix "WEIR_" .name) }}
        {{- /* This container has another name than the nodes'. */}}
        {{- with (.valueFrom).resourceFieldRef }}{{ $_ := unset . "containerName" }}{{ end }}
        {{- list . | toYaml | nindent 8 }}
        {{- end }}
        {{- end }}
      resources: {{- toYaml $backup.resources | nindent 8 }}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        {{- if $backup.every }}
        {{- /* For weir cluster restore-streams, which is run in this pod. */}}
        - {name: backup-tmp, mountPath: /tmp}
        {{- end }}
        {{- if .Values.tls.enabled }}
        - {name: tls, mountPath: /etc/weir/tls, readOnly: true}
        {{- end }}
        {{- if $logins }}
        - {name: logins, mountPath: /etc/weir/logins, readOnly: true}
        {{- end }}
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    {{- if $backup.every }}
    - {name: backup-tmp, emptyDir: {}}
    {{- end }}
    {{- if .Values.tls.enabled }}
    - name: tls
      secret:
        secretName: {{ include "weir.tlsSecret" . | quote }}
        items: [{key: tls.crt, path: tls.crt}]
    {{- end }}
    {{- if $logins }}
    - name: logins
      secret: {secretName: {{ quote $logins }}, defaultMode: 0440}
    {{- end }}
    {{- with .Values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
