{{- $name := include "weir.name" . }}
{{- $backup := .Values.backup | default dict }}
{{- /* Kubernetes allows a CronJob 52 characters. */}}
{{- $jobName := printf "%s-backup" (gt (len $name) 45 | ternary (printf "%s-%s" (trunc 36 $name) (sha256sum $name | trunc 8)) $name) }}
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
{{- if $backup.every }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $jobName }}
  {{- include "weir.metadata" . | nindent 2 }}
spec:
  replicas: {{ min 1 (int .Values.replicas) }}
  selector:
    matchLabels: {{- include "weir.backupSelector" . | nindent 6 }}
  template: {{- include "weir.backupPod" . | nindent 4 }}
{{- else }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $jobName }}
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
      template: {{- include "weir.backupPod" . | nindent 8 }}
{{- end }}
{{- end }}
