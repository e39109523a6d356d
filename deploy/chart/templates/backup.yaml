{{- $name := include "weir.name" . }}
{{- $backup := .Values.backup | default dict }}
{{- if $backup.url -}}
{{- /* The peers' Service also names pods that are not ready, and the clients' may be public. */ -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-ready
  {{- include "weir.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  selector: {{- include "weir.selector" . | nindent 4 }}
  ports:
    - {name: admin, port: 4439, targetPort: admin}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- /* Kubernetes allows a CronJob 52 characters. */}}
  name: {{ gt (len $name) 45 | ternary (printf "%s-%s" (trunc 36 $name) (sha256sum $name | trunc 8)) $name }}-backup
  {{- include "weir.metadata" . | nindent 2 }}
spec:
  schedule: {{ quote $backup.schedule }}
  timeZone: {{ quote $backup.timeZone }}
  suspend: {{ eq (int .Values.replicas) 0 }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      {{- /* A job whose pod never starts would block all later ones. */}}
      activeDeadlineSeconds: {{ int ($backup.activeDeadlineSeconds | default 82800) }}
      template:
        metadata:
          labels:
            {{- merge (include "weir.backupSelector" . | fromYaml) ($backup.podLabels | default dict) | toYaml | nindent 12 }}
          {{- with $backup.podAnnotations }}
          annotations: {{- toYaml . | nindent 12 }}
          {{- end }}
        spec:
          restartPolicy: Never
          serviceAccountName: {{ $name }}
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext: {{- toYaml .Values.podSecurityContext | nindent 12 }}
          {{- range $field, $value := pick .Values "imagePullSecrets" "nodeSelector" "priorityClassName" "tolerations" }}
          {{- if $value }}
          {{- dict $field $value | toYaml | nindent 10 }}
          {{- end }}
          {{- end }}
          containers:
            - name: backup
              image: {{ include "weir.image" . }}
              imagePullPolicy: {{ .Values.image.pullPolicy }}
              args: [cluster, backup, {{ include "weir.setting" $backup.url | quote }}, --keep, "{{ int $backup.keep }}"]
              {{- include "weir.bucketKeys" . | nindent 14 }}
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
                {{- if .Values.auth.enabled }}
                - {name: WEIR_TOKEN_FILE, value: /etc/weir/logins/token}
                {{- end }}
                {{- with include "weir.bucketEnvironment" . }}
                {{- . | trim | nindent 16 }}
                {{- end }}
                {{- range .Values.extraEnv | default list | deepCopy }}
                {{- /* Weir's own variables configure a node, and could override those above. */}}
                {{- if not (hasPrefix "WEIR_" .name) }}
                {{- /* This container has another name than the nodes'. */}}
                {{- with (.valueFrom).resourceFieldRef }}{{ $_ := unset . "containerName" }}{{ end }}
                {{- list . | toYaml | nindent 16 }}
                {{- end }}
                {{- end }}
              resources: {{- toYaml $backup.resources | nindent 16 }}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                {{- if .Values.tls.enabled }}
                - {name: tls, mountPath: /etc/weir/tls, readOnly: true}
                {{- end }}
                {{- if .Values.auth.enabled }}
                - {name: logins, mountPath: /etc/weir/logins, readOnly: true}
                {{- end }}
                {{- with .Values.extraVolumeMounts }}
                {{- toYaml . | nindent 16 }}
                {{- end }}
          volumes:
            {{- if .Values.tls.enabled }}
            - name: tls
              secret:
                secretName: {{ include "weir.tlsSecret" . | quote }}
                items: [{key: tls.crt, path: tls.crt}]
            {{- end }}
            {{- if .Values.auth.enabled }}
            - name: logins
              secret: {secretName: {{ .Values.auth.secretName | quote }}, defaultMode: 0440}
            {{- end }}
            {{- with .Values.extraVolumes }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
{{- end }}
