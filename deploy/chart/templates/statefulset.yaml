{{- /* deploy/base/statefulset.yaml explains the fixed fields. tests/deploy keeps the two equal. */}}
{{- include "weir.checkValues" . }}
{{- include "weir.checkUpgrade" . }}
{{- include "weir.checkToken" . }}
{{- $name := include "weir.name" . }}
{{- $logins := include "weir.loginsSecret" . }}
{{- $ca := include "weir.caSecret" . }}
{{- $selector := dict "matchLabels" (include "weir.selector" . | fromYaml) | toJson }}
{{- $scheme := .Values.tls.enabled | ternary ", scheme: HTTPS" "" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "weir.metadata" . | nindent 2 }}
spec:
  serviceName: {{ $name }}-peers
  replicas: {{ int .Values.replicas }}
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  minReadySeconds: 10
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector: {{ $selector }}
  template:
    metadata:
      labels:
        {{- include "weir.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ $name }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ add .Values.drainSeconds 40 }}
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- range $field, $value := pick .Values "imagePullSecrets" "nodeSelector" "priorityClassName" "tolerations" }}
      {{- if $value }}
      {{- dict $field $value | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.spread.machines "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {{ $selector }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: {{ $selector }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ eq .Values.spread.zones "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
          labelSelector: {{ $selector }}
      containers:
        - name: weir
          image: {{ include "weir.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [serve]
          {{- include "weir.bucketKeys" . | nindent 10 }}
          env: {{- include "weir.environment" . | nindent 12 }}
          ports:
            - {name: clients, containerPort: 4437}
            - {name: peers, containerPort: 4436}
            - {name: admin, containerPort: 4439}
          startupProbe:
            httpGet: {path: /livez, port: admin{{ $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: {path: /livez, port: admin{{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: admin{{ $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 2
          lifecycle:
            preStop:
              sleep: {seconds: 5}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/weir}
            {{- if (.Values.storage.journal).size }}
            - {name: journal, mountPath: /var/lib/weir/journal}
            {{- end }}
            {{- if .Values.tls.enabled }}
            - {name: tls, mountPath: /etc/weir/tls, readOnly: true}
            {{- end }}
            {{- if .Values.tls.peers }}
            - {name: peer-tls, mountPath: /etc/weir/peer-tls, readOnly: true}
            {{- end }}
            {{- if $ca }}
            - {name: trust, mountPath: /etc/weir/trust, readOnly: true}
            {{- end }}
            {{- if $logins }}
            - {name: logins, mountPath: /etc/weir/logins, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      {{- if or .Values.tls.enabled $logins .Values.extraVolumes }}
      volumes:
        {{- if .Values.tls.enabled }}
        - name: tls
          secret: {secretName: {{ include "weir.tlsSecret" . | quote }}, defaultMode: 0440}
        {{- end }}
        {{- if .Values.tls.peers }}
        - name: peer-tls
          secret: {secretName: {{ include "weir.peerTlsSecret" . | quote }}, defaultMode: 0440}
        {{- end }}
        {{- if $ca }}
        - name: trust
          projected:
            defaultMode: 0440
            sources:
              - secret:
                  name: {{ quote $ca }}
                  optional: true
                  items: [{key: ca.crt, path: weir-ca.crt}]
              - configMap: {name: {{ $name }}-trust, optional: true}
        {{- end }}
        {{- if $logins }}
        - name: logins
          secret: {secretName: {{ quote $logins }}, defaultMode: 0440}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
  {{- /* Immutable, so it has no labels. Claims get those of the selector. */}}
  volumeClaimTemplates:
    {{- range include "weir.claims" . | fromYamlArray }}
    - metadata:
        name: {{ .name }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .size }}
    {{- end }}
